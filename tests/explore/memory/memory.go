// Package memory copies and hashes values of package control by reflecting on their memory. The model checker needs
// both operations, but package control keeps the state of a node private and offers neither.
//
// The layout of a type is analyzed once, into a Plan for hashing and a Copier for copying. PlanFor panics on a kind of
// field that it does not support, so that a new field cannot be overlooked.
package memory

import (
	"fmt"
	"reflect"
	"slices"
	"unsafe"

	"rollcall/control/rules"
	"rollcall/control/virtual"
	"rollcall/view"
)

// Rules selects the parts of a type's memory that matter.
type Rules struct {
	// Ignore lists the fields that are not hashed and not deeply copied. An entry is either a field name, which matches
	// in every type, or has the form Type.field.
	Ignore []string
	// Slots lists the slots that are in use. In arrays with one element per slot, or per group, only these
	// elements are hashed.
	Slots []int
	// Deep lists the mutable types that a copy duplicates if a pointer refers to one.
	Deep []string
	// Interior lists the fields, as Type.field, that point into the Deep value that contains them. Such a field may be a
	// pointer or an interface that holds one. A copy points into itself, and the field is not hashed.
	Interior []string

	matched map[string]bool // matched holds the names in the lists that have matched a type or field.
}

// Unmatched returns the names in the rules that have matched no type or field so far. This detects renamed
// declarations.
func (r *Rules) Unmatched() []string {
	return slices.DeleteFunc(slices.Concat(r.Ignore, r.Deep, r.Interior), func(name string) bool { return r.matched[name] })
}

// has reports whether the list contains one of the names, and records the match.
func (r *Rules) has(list []string, names ...string) bool {
	for _, name := range names {
		if slices.Contains(list, name) {
			if r.matched == nil {
				r.matched = map[string]bool{}
			}
			r.matched[name] = true
			return true
		}
	}
	return false
}

func (r *Rules) ignores(t reflect.Type, field string) bool {
	return field == "_" || r.has(r.Ignore, field, t.Name()+"."+field)
}

func (r *Rules) isInterior(t reflect.Type, field string) bool {
	return r.has(r.Interior, t.Name()+"."+field)
}

// immutable maps the pointer types whose targets never change to the way they are hashed. Copies share these targets.
var immutable = map[reflect.Type]hashing{
	reflect.TypeFor[*rules.Roster]():     hashRoster,
	reflect.TypeFor[*view.View]():        hashView,
	reflect.TypeFor[*view.Group]():       hashGroup,
	reflect.TypeFor[*view.ClusterView](): hashClusterView,
}

// indices returns the indexes that are hashed in an array of the given length.
func (r *Rules) indices(length int) []int {
	var l []int
	if length == rules.Slots || length == rules.PerBranch {
		for _, i := range r.Slots {
			if i < length {
				l = append(l, i)
			}
		}
		return l
	}
	for i := range length {
		l = append(l, i)
	}
	return l
}

// Copier makes deep copies of values of one type. It duplicates slices, maps, and the targets of pointers to arrays or
// to the types in Rules.Deep. A target with several pointers is duplicated once. The targets of all other pointers must
// be immutable.
type Copier[T any] struct {
	rules      *Rules
	references map[reflect.Type][]reflect.StructField
}

// NewCopier analyzes T and returns a Copier for it.
func NewCopier[T any](r *Rules) *Copier[T] {
	c := &Copier[T]{rules: r, references: map[reflect.Type][]reflect.StructField{}}
	c.compile(reflect.TypeFor[T]())
	return c
}

// Copy returns a copy of v that shares no mutable state with it.
func (c *Copier[T]) Copy(v *T) *T {
	to := new(T)
	*to = *v
	copies := map[unsafe.Pointer]reflect.Value{}
	c.detach(reflect.TypeFor[T](), unsafe.Pointer(to), unsafe.Pointer(v), copies)
	return to
}

func (c *Copier[T]) compile(t reflect.Type) {
	if _, ok := c.references[t]; ok {
		return
	}
	c.references[t] = nil // This placeholder ends the recursion for types that refer to each other.
	c.references[t] = c.find(t, 0, nil)
}

// find appends the references to mutable memory in a type, with their offsets. An interior pointer has no Type.
func (c *Copier[T]) find(t reflect.Type, at uintptr, to []reflect.StructField) []reflect.StructField {
	switch t.Kind() {
	case reflect.Slice, reflect.Map:
		c.copiesDeeply(t.Elem())
		return append(to, reflect.StructField{Type: t, Offset: at})
	case reflect.Pointer:
		if c.copiesDeeply(t) {
			return append(to, reflect.StructField{Type: t, Offset: at})
		}
	case reflect.Array:
		for i := range t.Len() {
			to = c.find(t.Elem(), at+uintptr(i)*t.Elem().Size(), to)
		}
	case reflect.Struct:
		for i := range t.NumField() {
			if f := t.Field(i); c.rules.isInterior(t, f.Name) {
				// The address is the only word of a pointer, and the last word of an interface.
				to = append(to, reflect.StructField{Offset: at + f.Offset + f.Type.Size() - unsafe.Sizeof(at)})
			} else if !c.rules.ignores(t, f.Name) {
				to = c.find(f.Type, at+f.Offset, to)
			}
		}
	}
	return to
}

// copiesDeeply reports whether t is a pointer whose target must be duplicated, and analyzes the target's type if so.
func (c *Copier[T]) copiesDeeply(t reflect.Type) bool {
	if t.Kind() != reflect.Pointer || t.Elem().Kind() != reflect.Array && !c.rules.has(c.rules.Deep, t.Elem().Name()) {
		return false
	}
	c.compile(t.Elem())
	return true
}

// detach replaces all references to mutable memory in the value at p with references to duplicates. The value
// is a shallow copy of the one at original.
func (c *Copier[T]) detach(t reflect.Type, p, original unsafe.Pointer, copies map[unsafe.Pointer]reflect.Value) {
	for _, f := range c.references[t] {
		if f.Type == nil {
			interior := (*unsafe.Pointer)(unsafe.Add(p, f.Offset))
			offset := uintptr(*interior) - uintptr(original)
			if offset >= t.Size() {
				panic(fmt.Sprintf("the pointer at offset %d of %v does not point into that value", f.Offset, t))
			}
			*interior = unsafe.Add(p, offset)
		} else if v := reflect.NewAt(f.Type, unsafe.Add(p, f.Offset)).Elem(); !v.IsNil() {
			v.Set(c.duplicate(v, copies))
		}
	}
}

// duplicate copies a slice, a map, or the target of a pointer.
func (c *Copier[T]) duplicate(v reflect.Value, copies map[unsafe.Pointer]reflect.Value) reflect.Value {
	t := v.Type()
	element := func(e reflect.Value) reflect.Value {
		if e.Kind() != reflect.Pointer || e.IsNil() {
			return e
		}
		if _, owned := c.references[e.Type().Elem()]; !owned {
			return e
		}
		return c.duplicate(e, copies)
	}
	switch t.Kind() {
	case reflect.Slice:
		dup := reflect.MakeSlice(t, v.Len(), v.Len())
		reflect.Copy(dup, v)
		for i := 0; t.Elem().Kind() == reflect.Pointer && i < v.Len(); i++ {
			dup.Index(i).Set(element(v.Index(i)))
		}
		return dup
	case reflect.Map:
		dup := reflect.MakeMapWithSize(t, v.Len())
		for i := v.MapRange(); i.Next(); {
			dup.SetMapIndex(i.Key(), element(i.Value()))
		}
		return dup
	}
	old := v.UnsafePointer()
	dup, ok := copies[old]
	if !ok {
		dup = reflect.New(t.Elem())
		dup.Elem().Set(v.Elem())
		copies[old] = dup
		c.detach(t.Elem(), dup.UnsafePointer(), v.UnsafePointer(), copies)
	}
	return dup
}

// Plan lists the operations that hash a value of one type.
type Plan []op

// PlanFor returns the Plan for T.
func PlanFor[T any](r *Rules) Plan { return r.plan(reflect.TypeFor[T](), 0, nil) }

// op hashes one field.
type op struct {
	kind   hashing
	offset uintptr
	size   uintptr      // size is the size in bytes of an integer, or of a slice's element.
	elem   Plan         // elem is the plan for the elements of a slice or map, or for the target of a pointer.
	of     reflect.Type // of is the type of a map.
}

type hashing uint8

const (
	hashWord hashing = iota
	hashString
	hashSlice
	hashMap
	hashPointer
	hashRoster
	hashView
	hashGroup
	hashClusterView
)

// plan appends the operations that hash a value of type t at an offset.
func (r *Rules) plan(t reflect.Type, at uintptr, to Plan) Plan {
	if kind, ok := immutable[t]; ok {
		return append(to, op{kind: kind, offset: at})
	}
	switch t.Kind() {
	case reflect.Bool, reflect.Int8, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64, reflect.Int, reflect.Int64:
		return append(to, op{kind: hashWord, offset: at, size: t.Size()})
	case reflect.String:
		return append(to, op{kind: hashString, offset: at})
	case reflect.Struct:
		for i := range t.NumField() {
			if f := t.Field(i); !r.ignores(t, f.Name) && !r.isInterior(t, f.Name) {
				to = r.plan(f.Type, at+f.Offset, to)
			}
		}
		return to
	case reflect.Array:
		for _, i := range r.indices(t.Len()) {
			to = r.plan(t.Elem(), at+uintptr(i)*t.Elem().Size(), to)
		}
		return to
	case reflect.Slice:
		return append(to, op{kind: hashSlice, offset: at, size: t.Elem().Size(), elem: r.plan(t.Elem(), 0, nil)})
	case reflect.Map:
		return append(to, op{kind: hashMap, offset: at, elem: r.plan(t.Elem(), 0, nil), of: t})
	case reflect.Pointer:
		return append(to, op{kind: hashPointer, offset: at, elem: r.plan(t.Elem(), 0, nil)})
	}
	panic(fmt.Sprintf("cannot hash a %v", t))
}

// Hash is a running hash.
type Hash struct{ Sum uint64 }

// Word adds a number to the hash.
func (h *Hash) Word(x uint64) {
	h.Sum ^= x
	h.Sum *= 0x9e3779b97f4a7c15
	h.Sum ^= h.Sum >> 29
}

// Text adds a string to the hash.
func (h *Hash) Text(s string) {
	h.Word(uint64(len(s)))
	for i := range len(s) {
		h.Word(uint64(s[i]))
	}
}

// Add adds the value at p, which must have the type for which the plan was made.
func (h *Hash) Add(plan Plan, p unsafe.Pointer) {
	for i := range plan {
		o := &plan[i]
		q := unsafe.Add(p, o.offset)
		switch o.kind {
		case hashWord:
			switch o.size {
			case 1:
				h.Word(uint64(*(*uint8)(q)))
			case 2:
				h.Word(uint64(*(*uint16)(q)))
			case 4:
				h.Word(uint64(*(*uint32)(q)))
			default:
				h.Word(*(*uint64)(q))
			}
		case hashString:
			h.Text(*(*string)(q))
		case hashSlice:
			s := (*struct {
				data unsafe.Pointer
				len  int
				cap  int
			})(q)
			h.Word(uint64(s.len))
			for i := range s.len {
				h.Add(o.elem, unsafe.Add(s.data, uintptr(i)*o.size))
			}
		case hashMap:
			h.Word(o.sum(reflect.NewAt(o.of, q).Elem()))
		case hashPointer:
			if x := *(*unsafe.Pointer)(q); x == nil {
				h.Word(0)
			} else {
				h.Word(1)
				h.Add(o.elem, x)
			}
		case hashRoster:
			h.Roster(*(**rules.Roster)(q))
		case hashView:
			if v := *(**view.View)(q); v == nil {
				h.Word(0)
			} else {
				h.Word(v.Epoch<<32 | uint64(v.Instance))
				h.Text(v.Leader)
			}
		case hashGroup:
			h.group(*(**view.Group)(q))
		case hashClusterView:
			if v := *(**view.ClusterView)(q); v == nil {
				h.Word(0)
			} else {
				h.Word(uint64(v.Instance))
				h.Text(v.Leader)
				h.group(v.Top)
			}
		}
	}
}

// sum hashes a map independently of the order of its entries.
func (o *op) sum(m reflect.Value) (sum uint64) {
	value := reflect.New(o.of.Elem())
	for i := m.MapRange(); i.Next(); {
		x := Hash{}
		switch k := i.Key(); k.Kind() {
		case reflect.String:
			x.Text(k.String())
		case reflect.Struct: // All fields must be unsigned integers.
			for f := range k.NumField() {
				x.Word(k.Field(f).Uint())
			}
		default:
			x.Sum = k.Uint()
		}
		value.Elem().SetIterValue(i)
		x.Add(o.elem, value.UnsafePointer())
		sum += x.Sum
	}
	return sum
}

// Roster adds a roster's slot assignments, the ballots of the groups below, and its table of virtual clusters. It omits
// names and addresses, because the incarnation determines them.
func (h *Hash) Roster(r *rules.Roster) {
	if r == nil {
		h.Word(0)
		return
	}
	for i := range r.Entries {
		s := &r.Entries[i]
		h.Word(uint64(s.Slot)<<48 | s.Incarnation)
		if s.Below != 0 {
			h.Word(uint64(s.Below))
		}
	}
	h.Word(1)
	if len(r.Virtual) > 0 {
		h.Word(virtual.HashOf(r.Virtual))
	}
}

func (h *Hash) group(g *view.Group) {
	if g == nil {
		h.Word(0)
		return
	}
	h.Word(g.Digest)
	h.Word(g.Seq<<32 | uint64(g.Generation)<<16 | uint64(g.Number))
}
