package kernel

import (
	"bytes"
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"unsafe"

	"github.com/cilium/ebpf/btf"

	"rollcall/control/rules"
	"rollcall/dataplane/planetest"
	"rollcall/dataplane/wire"
	"rollcall/tests/must"
	"rollcall/view"
)

// sharedField is one field of a struct whose nested structs have been flattened.
type sharedField struct {
	name         string
	offset, size uint32
}

func (f sharedField) String() string {
	return fmt.Sprintf("%s at %d, %d bytes", f.name, f.offset, f.size)
}

// normalize makes C and Go field names comparable.
func normalize(name string) string {
	name = strings.ToLower(strings.ReplaceAll(name, "_", ""))
	switch name {
	case "new", "old":
		return name + "members" // C uses longer names, because "new" is a C++ keyword.
	}
	return name
}

func fieldsOfC(t *testing.T, typ btf.Type, prefix string, base uint32) (fields []sharedField) {
	t.Helper()
	members := func(typ btf.Type) []btf.Member {
		switch of := btf.UnderlyingType(typ).(type) {
		case *btf.Struct:
			return of.Members
		case *btf.Union:
			return of.Members
		}
		return nil
	}
	for _, m := range members(typ) {
		if strings.HasPrefix(m.Name, "zero") {
			continue
		}
		size, err := btf.Sizeof(m.Type)
		must.Do(t, err)
		name, at := prefix+normalize(m.Name), base+m.Offset.Bytes()
		if _, union := btf.UnderlyingType(m.Type).(*btf.Union); union {
			fields = append(fields, fieldsOfC(t, m.Type, prefix, at)...)
			continue
		}
		if s, ok := btf.UnderlyingType(m.Type).(*btf.Struct); ok && s.Name != "rc_bitmap" {
			fields = append(fields, fieldsOfC(t, s, name+".", at)...)
			continue
		}
		fields = append(fields, sharedField{name, at, uint32(size)})
	}
	return fields
}

func fieldsOfGo(typ reflect.Type, prefix string, base uint32) (fields []sharedField) {
	for i := range typ.NumField() {
		f := typ.Field(i)
		if f.Name == "_" {
			continue
		}
		name, at := prefix+normalize(cmp.Or(f.Tag.Get("layout"), f.Name)), base+uint32(f.Offset)
		if f.Type == reflect.TypeFor[rules.Asking]() { // C declares these fields directly in the enclosing struct.
			fields = append(fields, fieldsOfGo(f.Type, prefix, at)...)
			continue
		}
		if f.Type.Kind() == reflect.Struct {
			fields = append(fields, fieldsOfGo(f.Type, name+".", at)...)
			continue
		}
		fields = append(fields, sharedField{name, at, uint32(f.Type.Size())})
	}
	return fields
}

func kernelTypes(t *testing.T) *btf.Spec {
	t.Helper()
	spec, err := readObject()
	must.Do(t, err)
	return spec.Types
}

// TestSharedStructs compares the structs that C and Go share, field by field.
func TestSharedStructs(t *testing.T) {
	types := kernelTypes(t)
	for c, twin := range map[string]any{
		"rc_group":     rules.Register{},
		"rc_tally":     tallyPage{},
		"rc_beats":     rules.Heartbeats{},
		"rc_heard":     rules.Heard{},
		"rc_member":    rules.Member{},
		"rc_proposal":  rules.Proposal{},
		"rc_commit":    rules.Commit{},
		"rc_report":    rules.Report{},
		"rc_echoed":    rules.Replied{},
		"rc_command":   rules.Operation{},
		"rc_op_header": testOp{},
		"rc_event":     testEvent{},
		"rc_peer":      peer{},
		"rc_relay":     rules.Relay{},
		"rc_pace":      pace{},
	} {
		t.Run(c, func(t *testing.T) {
			var s *btf.Struct
			must.Do(t, types.TypeByName(c, &s))
			in := reflect.TypeOf(twin)
			if uintptr(s.Size) != in.Size() {
				t.Errorf("%d bytes in C, %d in Go", s.Size, in.Size())
			}
			of, og := fieldsOfC(t, s, "", 0), fieldsOfGo(in, "", 0)
			if len(of) != len(og) {
				t.Fatalf("%d fields in C, %d in Go:\n%v\n%v", len(of), len(og), of, og)
			}
			for i := range of {
				if of[i] != og[i] {
					t.Errorf("C has %v; Go has %v", of[i], og[i])
				}
			}
		})
	}
}

// TestWireLayout sets each field of a frame at its offset in C, and checks that the Go codec reads it as the same
// field.
func TestWireLayout(t *testing.T) {
	types, keys := kernelTypes(t), planetest.Keys()
	short := func(name string) string { return strings.TrimSuffix(strings.ReplaceAll(name, ".", ""), "members") }
	for _, c := range []struct {
		part string
		at   uint32
		kind rules.Kind
		of   func(f *rules.Frame) any
	}{
		{"rc_wire_header", 0, rules.KindPrepare,
			func(f *rules.Frame) any { head := *f; head.Ask, head.Reply = rules.Ask{}, rules.Reply{}; return head }},
		{"rc_wire_ask", 64, rules.KindHeartbeat, func(f *rules.Frame) any { return f.Ask }},
		{"rc_wire_ask", 64, rules.KindPrepare, func(f *rules.Frame) any { return f.Ask }},
		{"rc_wire_reply", 64, rules.KindReply, func(f *rules.Frame) any { return f.Reply }},
	} {
		var s *btf.Struct
		must.Do(t, types.TypeByName(c.part, &s))
		read := func(change func(b []byte)) reflect.Value {
			b := wire.AppendFrame(nil, &rules.Frame{Kind: c.kind}, keys)
			change(b)
			keys.Seal((*[wire.FrameLen]byte)(b))
			f, why := wire.ParseFrame(b, keys)
			if why != rules.ReasonNone {
				t.Fatalf("%s: %v", c.part, why)
			}
			return reflect.ValueOf(c.of(&f))
		}
		before := read(func([]byte) {})
		for _, f := range fieldsOfC(t, s, "", c.at) {
			other := map[rules.Kind]string{rules.KindHeartbeat: "prior", rules.KindPrepare: "epochdigest"}[c.kind]
			if slices.Contains([]string{"magic", "version", "tag", other}, f.name) {
				continue
			}
			after := read(func(b []byte) { copy(b[f.offset:][:f.size], bytes.Repeat([]byte{1}, int(f.size))) })
			var changed []string
			for _, g := range fieldsOfGo(before.Type(), "", 0) {
				if name := short(g.name); !reflect.DeepEqual(fieldAt(before, g), fieldAt(after, g)) {
					changed = append(changed, name)
				}
			}
			if !slices.Equal(changed, []string{short(f.name)}) {
				t.Errorf("%s.%v is read as %v", c.part, f, changed)
			}
		}
	}
}

// fieldAt returns the bytes of a struct's field.
func fieldAt(v reflect.Value, f sharedField) []byte {
	whole := reflect.New(v.Type())
	whole.Elem().Set(v)
	return bytes.Clone(unsafe.Slice((*byte)(whole.UnsafePointer()), v.Type().Size())[f.offset:][:f.size])
}

// TestEnums compares the names and numbers that C and Go share.
func TestEnums(t *testing.T) {
	types := kernelTypes(t)
	check := func(c, prefix string, count int, name func(int) string) {
		var e *btf.Enum
		must.Do(t, types.TypeByName(c, &e))
		if len(e.Values) != count+1 { // The last C value is the count.
			t.Errorf("%s has %d values, Go has %d", c, len(e.Values)-1, count)
		}
		for i, v := range e.Values[:min(count, len(e.Values))] {
			if got := strings.ToLower(strings.TrimPrefix(v.Name, prefix)); got != name(i) || v.Value != uint64(i) {
				t.Errorf("%s: %s is %d; Go has %s at %d", c, v.Name, v.Value, name(i), i)
			}
		}
	}
	check("rc_reason", "RC_", int(rules.Reasons), func(i int) string { return rules.Reason(i).String() })
	check("rc_node_state", "RC_NODE_", int(view.States), func(i int) string { return view.State(i).String() })
	states := [...]string{"vacant", "joining", "member", "out", "frozen"}
	var e *btf.Enum
	must.Do(t, types.TypeByName("rc_state", &e))
	for i, v := range e.Values {
		if v.Name != "RC_STATE_"+strings.ToUpper(states[i]) || v.Value != uint64(i) {
			t.Errorf("rc_state: %s is %d", v.Name, v.Value)
		}
	}
}

// A new node state leaves the layout of the pinned maps unchanged.
func TestNewNodeStateNeedsNoMigration(t *testing.T) {
	spec, err := readObject()
	must.Do(t, err)
	spec = spec.Copy()
	before, changed := layoutOf(spec), false
	for _, name := range pinned {
		spec.Maps[name].Value = btf.Copy(spec.Maps[name].Value)
		changed = addNodeState(spec.Maps[name].Value) || changed
	}
	if after := layoutOf(spec); !changed || after != before {
		t.Errorf("found the enum: %v; the layout changed from %#x to %#x", changed, before, after)
	}
}

// addNodeState appends a value to enum rc_node_state in a type, and reports whether the type contains that enum.
func addNodeState(typ btf.Type) (found bool) {
	switch t := btf.UnderlyingType(typ).(type) {
	case *btf.Struct:
		for _, m := range t.Members {
			found = addNodeState(m.Type) || found
		}
	case *btf.Array:
		found = addNodeState(t.Type)
	case *btf.Enum:
		if found = t.Name == "rc_node_state"; found {
			t.Values = append(t.Values, btf.EnumValue{Name: "RC_NODE_NEW", Value: uint64(len(t.Values))})
		}
	}
	return found
}
