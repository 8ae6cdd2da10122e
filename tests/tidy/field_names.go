package tidy

import (
	"fmt"
	"go/ast"
	"go/types"
	"reflect"
	"slices"
	"strings"
)

// CheckFieldNames rejects a field whose name in JSON is its name in Go, because renaming such a field would change a
// stored or transmitted format. It checks each struct that has a JSON tag, each value that the product passes to
// encoding/json, and all that is reachable from them. It follows a value through functions that take it as an interface
// or as a type parameter.
func CheckFieldNames(t *Tree, imports types.Importer) []Finding {
	info, found := checkProduct(t, imports)
	if len(found) > 0 {
		return found
	}
	s := encodedSet{tree: t, info: info, parameters: map[types.Object]bool{}, types: map[types.Type]bool{}}
	for _, tv := range info.Types {
		if fields, ok := tv.Type.(*types.Struct); ok && hasJSONTag(fields) {
			s.addType(fields)
		}
	}
	for size := -1; size != len(s.parameters); {
		size = len(s.parameters)
		s.addArguments()
		s.addTypeArguments()
	}
	slices.SortFunc(s.found, func(a, b Finding) int { return strings.Compare(a.String(), b.String()) })
	return slices.Compact(s.found)
}

// encodedSet collects all that reaches encoding/json.
type encodedSet struct {
	tree       *Tree
	info       *types.Info
	parameters map[types.Object]bool // the parameters and type parameters through which values reach it
	types      map[types.Type]bool
	found      []Finding
}

// addArguments adds the arguments of all calls that pass them on to encoding/json.
func (s *encodedSet) addArguments() {
	for e := range s.info.Types {
		call, ok := e.(*ast.CallExpr)
		if !ok {
			continue
		}
		callee := s.callee(call)
		if callee == nil {
			continue
		}
		parameters := callee.Signature().Params()
		for i, argument := range call.Args[:min(len(call.Args), parameters.Len())] {
			isCodec := strings.HasPrefix(callee.Pkg().Path(), "encoding/json") && isEmptyInterface(parameters.At(i).Type())
			if !isCodec && !s.parameters[parameters.At(i)] {
				continue
			}
			s.addType(s.info.TypeOf(argument))
			if name, ok := argument.(*ast.Ident); ok && isEmptyInterface(s.info.TypeOf(name)) {
				s.parameters[s.info.Uses[name]] = true
			}
		}
	}
}

// callee returns the declared function or method that is called, or nil if there is none.
func (s *encodedSet) callee(call *ast.CallExpr) *types.Func {
	name, _ := call.Fun.(*ast.Ident)
	if selector, ok := call.Fun.(*ast.SelectorExpr); ok {
		name = selector.Sel
	}
	if f, ok := s.info.Uses[name].(*types.Func); ok && f.Pkg() != nil {
		return f.Origin()
	}
	return nil
}

// addTypeArguments adds the types with which the product instantiates a type parameter that reaches encoding/json.
func (s *encodedSet) addTypeArguments() {
	for name, instance := range s.info.Instances {
		var declarations []*types.TypeParamList
		switch generic := s.info.Uses[name].Type().(type) {
		case *types.Signature:
			declarations = append(declarations, generic.TypeParams())
		case *types.Named:
			for method := range generic.Methods() { // Each method declares the type's parameters again.
				declarations = append(declarations, method.Signature().RecvTypeParams())
			}
		}
		for _, declared := range declarations {
			for i := range declared.Len() {
				if s.parameters[declared.At(i).Obj()] {
					s.addType(instance.TypeArgs.At(i))
				}
			}
		}
	}
}

// addType adds a type and all that JSON encodes with it.
func (s *encodedSet) addType(t types.Type) {
	if s.types[t] || encodesItself(t) {
		return
	}
	s.types[t] = true
	if parameter, ok := t.(*types.TypeParam); ok {
		s.parameters[parameter.Obj()] = true
	}
	switch u := t.Underlying().(type) {
	case interface{ Elem() types.Type }:
		s.addType(u.Elem())
	case *types.Struct:
		for i := range u.NumFields() {
			s.addField(u.Field(i), reflect.StructTag(u.Tag(i)).Get("json"))
		}
	}
}

func (s *encodedSet) addField(field *types.Var, tag string) {
	isInlined := field.Embedded() && isStructOrPointer(field.Type())
	isEncoded := tag != "-" && (field.Exported() || isInlined)
	if !isEncoded || !strings.HasPrefix(field.Pkg().Path(), Module+"/") {
		return
	}
	if name, _, _ := strings.Cut(tag, ","); name == "" && !isInlined {
		s.found = append(s.found, Finding{s.tree.at(field.Pos()), fmt.Sprintf("field %s is encoded in JSON: give it a name in a tag", field.Name())})
	}
	s.addType(field.Type())
}

func hasJSONTag(s *types.Struct) bool {
	for i := range s.NumFields() {
		if reflect.StructTag(s.Tag(i)).Get("json") != "" {
			return true
		}
	}
	return false
}

// encodesItself reports whether the type's own method decides its encoding.
func encodesItself(t types.Type) bool {
	methods := types.NewMethodSet(types.NewPointer(t))
	return methods.Lookup(nil, "MarshalJSON") != nil || methods.Lookup(nil, "MarshalText") != nil
}

func isEmptyInterface(t types.Type) bool {
	i, ok := types.Unalias(t).(*types.Interface)
	return ok && i.Empty()
}

func isStructOrPointer(t types.Type) bool {
	switch t.Underlying().(type) {
	case *types.Struct, *types.Pointer:
		return true
	}
	return false
}
