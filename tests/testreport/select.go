package main

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"
)

// selectSuite returns the arguments with which go test runs the tests of a suite, and no package without such a test.
func selectSuite(tree fs.FS, suite string) ([]string, error) {
	packages, err := parseTests(tree)
	if err != nil {
		return nil, err
	}
	var tests, dirs []string
	for _, dir := range slices.Sorted(maps.Keys(packages)) {
		if found := packages[dir].testsOf(suite); found != nil {
			tests = append(tests, found...)
			dirs = append(dirs, "./"+dir)
		}
	}
	if tests == nil {
		return nil, fmt.Errorf("no test declares the suite %q with must.Suite", suite)
	}
	slices.Sort(tests)
	return append(dirs, "-run=^("+strings.Join(slices.Compact(tests), "|")+")$"), nil
}

// testPackage describes the functions, methods and variables in the test files of one directory. It knows them only by
// name, so it may select a test too many.
type testPackage struct {
	tests     map[string]bool
	declarers map[string][]string // declarers lists, by suite, the declarations that pass its name to must.Suite.
	users     map[string][]string // users lists, by identifier, the declarations that mention it.
}

// parseTests returns the packages of a tree by directory. It omits the build's output, and what the go command omits.
func parseTests(tree fs.FS) (map[string]*testPackage, error) {
	packages := map[string]*testPackage{}
	err := fs.WalkDir(tree, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || name == "." {
			return err
		}
		isOmitted := name == "bin" || entry.Name() == "testdata" || strings.HasPrefix(entry.Name(), ".")
		if entry.IsDir() && isOmitted {
			return fs.SkipDir
		}
		if !strings.HasSuffix(name, "_test.go") {
			return nil
		}
		source, err := fs.ReadFile(tree, name)
		if err != nil {
			return err
		}
		file, err := parser.ParseFile(token.NewFileSet(), name, source, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		dir := path.Dir(name)
		if packages[dir] == nil {
			packages[dir] = &testPackage{tests: map[string]bool{}, declarers: map[string][]string{}, users: map[string][]string{}}
		}
		packages[dir].addFile(file)
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("read the tests: %w", err)
	}
	return packages, nil
}

func (p *testPackage) addFile(file *ast.File) {
	ast.Inspect(file, func(node ast.Node) bool {
		switch node := node.(type) {
		case *ast.FuncDecl:
			name := node.Name.Name
			if node.Recv == nil && strings.HasPrefix(name, "Test") && name != "TestMain" {
				p.tests[name] = true
			}
			p.addDeclaration(name, node)
			return false
		case *ast.ValueSpec:
			for _, name := range node.Names {
				p.addDeclaration(name.Name, node)
			}
			return false
		}
		return true
	})
}

func (p *testPackage) addDeclaration(name string, declaration ast.Node) {
	for node := range ast.Preorder(declaration) {
		switch node := node.(type) {
		case *ast.Ident:
			p.users[node.Name] = append(p.users[node.Name], name)
		case *ast.CallExpr:
			for _, suite := range declaredSuites(node) {
				p.declarers[suite] = append(p.declarers[suite], name)
			}
		}
	}
}

// declaredSuites returns the suites that a call of must.Suite names, and nil for any other call.
func declaredSuites(call *ast.CallExpr) (suites []string) {
	function, ok := call.Fun.(*ast.SelectorExpr)
	if !ok || function.Sel.Name != "Suite" {
		return nil
	}
	if pkg, ok := function.X.(*ast.Ident); !ok || pkg.Name != "must" {
		return nil
	}
	for _, arg := range call.Args {
		if literal, ok := arg.(*ast.BasicLit); ok {
			suite, _ := strconv.Unquote(literal.Value) // The compiler accepts only strings here.
			suites = append(suites, suite)
		}
	}
	return suites
}

// testsOf returns the tests that declare a suite, either themselves or through helpers.
func (p *testPackage) testsOf(suite string) (tests []string) {
	isVisited := map[string]bool{}
	var visit func(names []string)
	visit = func(names []string) {
		for _, name := range names {
			if isVisited[name] {
				continue
			}
			isVisited[name] = true
			if p.tests[name] {
				tests = append(tests, name)
			}
			visit(p.users[name])
		}
	}
	visit(p.declarers[suite])
	return tests
}
