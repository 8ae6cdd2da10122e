package tidy

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"
)

// Module is the name of this project's Go module.
const Module = "rollcall"

// Finding is one violation of a rule.
type Finding struct {
	Where string // Where is a file or file:line, relative to the root of the tree.
	What  string
}

func (f Finding) String() string { return f.Where + ": " + f.What }

// File is a source file of the tree.
type File struct {
	Path   string // Path is relative to the root of the tree and uses slashes.
	Text   string
	Syntax *ast.File // Syntax is nil unless the file is Go source.
}

// Test reports whether only tests use the file.
func (f *File) Test() bool { return strings.HasSuffix(f.Path, "_test.go") }

// Generated reports whether the file is generated Go code.
func (f *File) Generated() bool { return f.Syntax != nil && ast.IsGenerated(f.Syntax) }

// Dir returns the directory of the file, which is "." for the root.
func (f *File) Dir() string { return path.Dir(f.Path) }

// Tree is the source code that the rules check.
type Tree struct {
	Fset  *token.FileSet
	Files []*File
}

// Load reads the Go and C files below root. It skips testdata, the build output in bin, and hidden directories.
func Load(root string) (*Tree, error) {
	t := &Tree{Fset: token.NewFileSet()}
	err := filepath.WalkDir(root, func(name string, e fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		rel, err := filepath.Rel(root, name)
		if err != nil {
			return err
		}
		rel = filepath.ToSlash(rel)
		if e.IsDir() {
			hidden := strings.HasPrefix(e.Name(), ".") && rel != "."
			if hidden || e.Name() == "testdata" || rel == "bin" {
				return fs.SkipDir
			}
			return nil
		}
		if !source(rel) {
			return nil
		}
		text, err := os.ReadFile(name)
		if err != nil {
			return err
		}
		return t.Add(rel, string(text))
	})
	if err != nil {
		return nil, fmt.Errorf("load the tree at %s: %w", root, err)
	}
	return t, nil
}

func source(name string) bool {
	switch path.Ext(name) {
	case ".go", ".c", ".h":
		return true
	}
	return false
}

// Add adds a file to the tree, and parses it if it is Go source.
func (t *Tree) Add(name, text string) error {
	f := &File{Path: name, Text: text}
	if path.Ext(name) == ".go" {
		syntax, err := parser.ParseFile(t.Fset, name, text, parser.ParseComments|parser.SkipObjectResolution)
		if err != nil {
			return fmt.Errorf("parse: %w", err)
		}
		f.Syntax = syntax
	}
	t.Files = append(t.Files, f)
	return nil
}

// Packages groups the Go files by directory, so the files of package x_test appear with those of x.
func (t *Tree) Packages() map[string][]*File {
	p := make(map[string][]*File)
	for _, f := range t.Files {
		if f.Syntax != nil {
			p[f.Dir()] = append(p[f.Dir()], f)
		}
	}
	return p
}

func (t *Tree) at(p token.Pos) string {
	q := t.Fset.Position(p)
	return fmt.Sprintf("%s:%d", q.Filename, q.Line)
}
