// Package view is the vocabulary that everybody shares: identities, views, the
// differences between them, and their form as bytes. It imports nothing of this project and
// is pure: no goroutine, channel, clock, socket, file, logger, global state or random
// source; what it gives depends on what it is given alone.
//
// Package view/hostlist writes and reads lists of node names as people do, view/publish
// hands views to the programs of a host.
package view

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strconv"
)

// State is what a user sees of a node.
type State uint32

// The states, in the order in which tables list them.
const (
	Unknown     State = iota // nobody can tell here: the view is not valid, or the group lost its leader
	Alive                    // kernel answers, daemon fresh
	Stale                    // kernel answers, daemon silent
	Suspect                  // missed rounds, not removed
	Joining                  // has a slot, in no view yet
	Gone                     // removed
	Left                     // said goodbye
	Planned                  // expected to be down
	Absent                   // in the inventory, and in no view that the node had
	Quarantined              // removed too often, kept out until readmitted
	Probation                // removed of late, asks to come back, and its link is being tried
	Frozen                   // a virtual machine that is paused, and whose host says so
	States                   // how many there are
)

var stateNames = [States]string{
	"unknown", "alive", "stale", "suspect", "joining", "gone", "left", "planned", "absent", "quarantined", "probation", "frozen",
}

// String gives the state's name as users write it.
func (s State) String() string {
	if s < States {
		return stateNames[s]
	}
	return "state" + strconv.Itoa(int(s))
}

// MarshalText implements encoding.TextMarshaler.
func (s State) MarshalText() ([]byte, error) { return []byte(s.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (s *State) UnmarshalText(b []byte) error {
	for i, n := range stateNames {
		if n == string(b) {
			*s = State(i)
			return nil
		}
	}
	return fmt.Errorf("read node state %q: no such state", b)
}

// UnmarshalJSON reads a state in a document. One that only a newer daemon knows is unknown here, so that the rest can
// be read while a cluster is upgraded.
func (s *State) UnmarshalJSON(b []byte) error {
	if n := len(b); n < 2 || b[0] != '"' || b[n-1] != '"' {
		return fmt.Errorf("read node state %.80s: not a string", b)
	}
	if s.UnmarshalText(b[1:len(b)-1]) != nil {
		*s = Unknown
	}
	return nil
}

// Identity is what a view agrees on about one member.
type Identity struct {
	Name        string
	Group       uint16
	Slot        uint16
	Incarnation uint64
}

// View is one numbered, agreed membership. Everything but Leader is agreed: two nodes
// never install different content for the same (Instance, Epoch). A View is immutable.
type View struct {
	Cluster    string
	Instance   uint32 // the cluster's life, 1, 2, …
	Group      uint16
	Generation uint16     // raised when a group without quorum was formed anew by decree
	Epoch      uint64     // its number; the seq of the top group
	Leader     string     // who leads as far as this node knows; not agreed, not hashed
	Members    []Identity // by group, then slot

	// Virtual is the hash of the table of virtual clusters that was agreed with it; 0: there is none. The encoded form
	// has no room for it.
	Virtual uint64
}

// Hash is the first 64 bits of SHA-256 over everything agreed. Equal hash means equal view.
func (v *View) Hash() uint64 {
	var room [2048]byte                           // of most views
	b := slices.Grow(room[:0], len(v.Members)*24) // enough for names of 10 bytes
	b = appendString(b, v.Cluster)
	b = binary.BigEndian.AppendUint32(b, v.Instance)
	b = binary.BigEndian.AppendUint16(b, v.Group)
	b = binary.BigEndian.AppendUint16(b, v.Generation)
	b = binary.BigEndian.AppendUint64(b, v.Epoch)
	b = binary.BigEndian.AppendUint32(b, uint32(len(v.Members)))
	for _, m := range v.Members {
		b = appendString(b, m.Name)
		b = binary.BigEndian.AppendUint16(b, m.Group)
		b = binary.BigEndian.AppendUint16(b, m.Slot)
		b = binary.BigEndian.AppendUint64(b, m.Incarnation)
	}
	if v.Virtual != 0 {
		b = binary.BigEndian.AppendUint64(b, v.Virtual)
	}
	h := sha256.Sum256(b)
	return binary.BigEndian.Uint64(h[:8])
}

func appendString(b []byte, s string) []byte {
	b = binary.BigEndian.AppendUint16(b, uint16(len(s)))
	return append(b, s...)
}

// Limits of an encoded view. Parse takes nothing beyond them from outside.
const (
	NameMax    = 255     // bytes of a cluster's or node's name
	MembersMax = 1 << 20 // members of one view
)

// codecVersion is the first byte of an encoded view.
const codecVersion = 1

const (
	viewMin   = 1 + 1 + 4 + 2 + 2 + 8 + 1 + 4 // bytes of a view without names and members
	memberMin = 1 + 2 + 2 + 8                 // bytes of a member with an empty name
)

// AppendBinary appends the view's encoded form to b. Two views have the same form only if
// they are equal. It fails when a name is too long, when there are too many members, or when
// they are not in order.
func (v *View) AppendBinary(b []byte) ([]byte, error) {
	if err := v.check(); err != nil {
		return b, fmt.Errorf("encode view %d: %w", v.Epoch, err)
	}
	return appendMembers(v.appendHeader(b, len(v.Members)), v.Members), nil
}

// appendHeader appends everything that precedes the members in an encoded view with count members.
func (v *View) appendHeader(b []byte, count int) []byte {
	b = append(b, codecVersion)
	b = appendName(b, v.Cluster)
	b = binary.BigEndian.AppendUint32(b, v.Instance)
	b = binary.BigEndian.AppendUint16(b, v.Group)
	b = binary.BigEndian.AppendUint16(b, v.Generation)
	b = binary.BigEndian.AppendUint64(b, v.Epoch)
	b = appendName(b, v.Leader)
	return binary.BigEndian.AppendUint32(b, uint32(count))
}

func appendMembers(b []byte, members []Identity) []byte {
	for i := range members {
		m := &members[i]
		b = appendName(b, m.Name)
		b = binary.BigEndian.AppendUint16(b, m.Group)
		b = binary.BigEndian.AppendUint16(b, m.Slot)
		b = binary.BigEndian.AppendUint64(b, m.Incarnation)
	}
	return b
}

// Parse reads an encoded view, all of b. It keeps nothing of b.
func Parse(b []byte) (*View, error) {
	if len(b) < viewMin {
		return nil, fmt.Errorf("parse view: %d bytes, at least %d", len(b), viewMin)
	}
	if b[0] != codecVersion {
		return nil, fmt.Errorf("parse view: format %d, this program reads %d: use the version that wrote it", b[0], codecVersion)
	}
	r := reader{rest: b[1:]}
	v := &View{
		Cluster:    r.name(),
		Instance:   r.uint32(),
		Group:      r.uint16(),
		Generation: r.uint16(),
		Epoch:      r.uint64(),
		Leader:     r.name(),
	}
	n := int(r.uint32())
	if n > MembersMax || n > len(r.rest)/memberMin {
		return nil, fmt.Errorf("parse view: %d members in %d bytes", n, len(r.rest))
	}
	if n > 0 {
		v.Members = make([]Identity, n)
	}
	for i := range v.Members {
		v.Members[i] = Identity{Name: r.name(), Group: r.uint16(), Slot: r.uint16(), Incarnation: r.uint64()}
	}
	if r.short {
		return nil, errors.New("parse view: it ends too early")
	}
	if len(r.rest) != 0 {
		return nil, fmt.Errorf("parse view: %d bytes too many", len(r.rest))
	}
	if err := v.check(); err != nil {
		return nil, fmt.Errorf("parse view %d: %w", v.Epoch, err)
	}
	return v, nil
}

// check tells what keeps a view from having an encoded form.
func (v *View) check() error {
	if err := v.checkHeader(len(v.Members)); err != nil {
		return err
	}
	return checkMembers(v.Members)
}

func (v *View) checkHeader(count int) error {
	if len(v.Cluster) > NameMax || len(v.Leader) > NameMax {
		return fmt.Errorf("cluster's or leader's name of more than %d bytes", NameMax)
	}
	if count > MembersMax {
		return fmt.Errorf("%d members, at most %d", count, MembersMax)
	}
	return nil
}

func checkMembers(members []Identity) error {
	for i := range members {
		m := &members[i]
		if len(m.Name) > NameMax {
			return fmt.Errorf("member %d: name of %d bytes, at most %d", i, len(m.Name), NameMax)
		}
		if i > 0 && !members[i-1].before(m) {
			return fmt.Errorf("member %d: not in order of group and slot", i)
		}
	}
	return nil
}

// before orders members as views list them: by group, then slot.
func (m *Identity) before(o *Identity) bool {
	return m.Group < o.Group || m.Group == o.Group && m.Slot < o.Slot
}

func appendName(b []byte, s string) []byte {
	return append(append(b, byte(len(s))), s...)
}

// reader takes fields off the front of rest. Once short it gives zeros.
type reader struct {
	rest  []byte
	short bool
}

func (r *reader) take(n int) []byte {
	if r.short || len(r.rest) < n {
		r.short, r.rest = true, nil
		return make([]byte, n)
	}
	b := r.rest[:n]
	r.rest = r.rest[n:]
	return b
}

func (r *reader) name() string   { return string(r.take(int(r.take(1)[0]))) }
func (r *reader) uint16() uint16 { return binary.BigEndian.Uint16(r.take(2)) }
func (r *reader) uint32() uint32 { return binary.BigEndian.Uint32(r.take(4)) }
func (r *reader) uint64() uint64 { return binary.BigEndian.Uint64(r.take(8)) }
