package view

import "fmt"

// Encoder encodes successive epochs of a cluster in the format of View.AppendBinary. It encodes only the groups that
// changed, and copies the bytes of all other groups from its previous result. The zero value is ready to use.
type Encoder struct {
	previous []encodedGroup // in the order of the groups' numbers
	spare    []encodedGroup // memory for the next list
}

// encodedGroup locates the members of a group of level 0 in a result of Encoder.Append.
type encodedGroup struct {
	number  uint16
	digest  uint64
	members []byte
}

// Append appends the same bytes to b as v.Flat().AppendBinary does. The caller must leave the result unchanged until
// the next call has returned, so it needs two buffers and must alternate between them.
func (e *Encoder) Append(b []byte, v *ClusterView) ([]byte, error) {
	previous, next := e.previous, e.spare[:0]
	e.previous, e.spare = nil, previous // after an error, the caller may reuse either buffer
	header, count := v.Header(), v.Top.Len()
	if err := header.checkHeader(count); err != nil {
		return b, fmt.Errorf("encode view %d: %w", v.Epoch(), err)
	}
	out := header.appendHeader(b, count)
	var last *Identity
	for g := range v.Top.Leaves() {
		if len(g.Members) == 0 {
			continue
		}
		if last != nil && !last.before(&g.Members[0]) {
			return b, fmt.Errorf("encode view %d: group %d is out of order", v.Epoch(), g.Number)
		}
		for len(previous) > 0 && previous[0].number < g.Number {
			previous = previous[1:]
		}
		start := len(out)
		if len(previous) > 0 && previous[0].number == g.Number && previous[0].digest == g.Digest {
			out = append(out, previous[0].members...)
		} else if err := checkMembers(g.Members); err != nil {
			return b, fmt.Errorf("encode view %d: group %d: %w", v.Epoch(), g.Number, err)
		} else {
			out = appendMembers(out, g.Members)
		}
		next = append(next, encodedGroup{g.Number, g.Digest, out[start:]})
		last = &g.Members[len(g.Members)-1]
	}
	e.previous = next
	return out, nil
}
