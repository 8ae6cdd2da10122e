package tidy

import (
	"go/types"
	"strings"
)

// Flatten returns one package that declares all exported names of the given packages, and every type of this module
// that they expose. The tool apidiff compares the types of other packages only by their names. It would therefore
// reject a type that has moved and left an alias behind, and overlook every change to such a type. It would also
// overlook that two packages no longer share a type.
func Flatten(packages ...*types.Package) *types.Package {
	f := flattener{types.NewPackage(Module, Module), map[*types.Named]*types.Named{}}
	for _, p := range packages {
		// Programs also depend on the name in the package clause, which this variable stands for.
		f.flat.Scope().Insert(types.NewVar(0, f.flat, "Package "+p.Path()+" with the name "+p.Name(), types.Typ[types.Bool]))
		for _, name := range p.Scope().Names() {
			if o := p.Scope().Lookup(name); o.Exported() {
				f.flat.Scope().Insert(f.object(o))
			}
		}
	}
	return f.flat
}

// flatName returns an object's name with its package's path. The first letter is a capital if programs can write that
// name. apidiff requires such a name to remain, and compares other types only where the API exposes them.
func flatName(o types.Object) string {
	if o.Exported() && isPublic(o.Pkg().Path()) {
		return "Package " + o.Pkg().Path() + "." + o.Name()
	}
	return "package " + o.Pkg().Path() + "." + o.Name()
}

type flattener struct {
	flat   *types.Package
	copies map[*types.Named]*types.Named
}

func (f flattener) object(o types.Object) types.Object {
	t := f.copy(o.Type())
	switch o := o.(type) {
	case *types.Const:
		return types.NewConst(0, f.flat, flatName(o), t, o.Val())
	case *types.Var:
		return types.NewVar(0, f.flat, flatName(o), t)
	case *types.Func:
		return types.NewFunc(0, f.flat, flatName(o), t.(*types.Signature))
	}
	return types.NewTypeName(0, f.flat, flatName(o), t)
}

func (f flattener) copy(t types.Type) types.Type {
	switch t := types.Unalias(t).(type) {
	case *types.Named:
		return f.named(t)
	case *types.Pointer:
		return types.NewPointer(f.copy(t.Elem()))
	case *types.Slice:
		return types.NewSlice(f.copy(t.Elem()))
	case *types.Array:
		return types.NewArray(f.copy(t.Elem()), t.Len())
	case *types.Map:
		return types.NewMap(f.copy(t.Key()), f.copy(t.Elem()))
	case *types.Chan:
		return types.NewChan(t.Dir(), f.copy(t.Elem()))
	case *types.Signature:
		return f.signature(nil, t)
	case *types.Struct:
		var fields []*types.Var
		for v := range t.Fields() {
			fields = append(fields, types.NewField(0, f.flat, v.Name(), f.copy(v.Type()), v.Embedded()))
		}
		return types.NewStruct(fields, nil)
	case *types.Interface:
		return f.methodSet(nil, t)
	}
	return types.Unalias(t)
}

func (f flattener) methodSet(receiver *types.Var, t *types.Interface) *types.Interface {
	var methods []*types.Func
	for m := range t.Methods() {
		methods = append(methods, types.NewFunc(0, f.flat, m.Name(), f.signature(receiver, m.Signature())))
	}
	return types.NewInterfaceType(methods, nil).Complete()
}

func (f flattener) named(t *types.Named) types.Type {
	if t.TypeArgs().Len() > 0 {
		var arguments []types.Type
		for a := range t.TypeArgs().Types() {
			arguments = append(arguments, f.copy(a))
		}
		instance, _ := types.Instantiate(nil, t.Origin(), arguments, false) // Only validation can fail.
		return instance
	}
	if p := t.Obj().Pkg(); p == nil || !strings.HasPrefix(p.Path(), Module+"/") || t.TypeParams().Len() > 0 {
		return t
	}
	if f.copies[t] == nil {
		own := types.NewNamed(types.NewTypeName(0, f.flat, flatName(t.Obj()), nil), nil, nil)
		f.copies[t] = own
		if i, ok := t.Underlying().(*types.Interface); ok { // Reports name a method by its receiver.
			own.SetUnderlying(f.methodSet(types.NewParam(0, f.flat, "", own), i))
		} else {
			own.SetUnderlying(f.copy(t.Underlying()))
		}
		for m := range t.Methods() {
			receiver := types.NewParam(0, f.flat, "", f.copy(m.Signature().Recv().Type()))
			own.AddMethod(types.NewFunc(0, f.flat, m.Name(), f.signature(receiver, m.Signature())))
		}
	}
	return f.copies[t]
}

func (f flattener) signature(receiver *types.Var, s *types.Signature) *types.Signature {
	if s.TypeParams().Len() > 0 { // A type parameter cannot belong to two functions.
		return s
	}
	return types.NewSignatureType(receiver, nil, nil, f.tuple(s.Params()), f.tuple(s.Results()), s.Variadic())
}

func (f flattener) tuple(t *types.Tuple) *types.Tuple {
	var variables []*types.Var
	for v := range t.Variables() {
		variables = append(variables, types.NewParam(0, f.flat, v.Name(), f.copy(v.Type())))
	}
	return types.NewTuple(variables...)
}
