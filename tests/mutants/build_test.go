package mutants

import (
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
)

// selector is the source file that is added to each patched package. It reads the number of the active mutant, starting
// at 1, from the environment.
const selector = `package %s

import (
	"os"
	"strconv"
)

var mutant, _ = strconv.Atoi(os.Getenv("MUTANT"))
`

// builder compiles each program once, with all mutants in it.
type builder struct {
	t     *testing.T
	dir   string
	flags []string // flags make the go command use the patched files instead of those in control.
	built sync.Map // built maps a program to a function that builds it once and returns its path.
}

func newBuilder(t *testing.T, all []mutant) *builder {
	t.Helper()
	control, err := filepath.Abs("../../control")
	if err != nil {
		t.Fatal(err)
	}
	files, err := merge(control, all)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range slices.Collect(maps.Keys(files)) {
		dir := filepath.Dir(name)
		files[filepath.Join(dir, "mutant.go")] = fmt.Sprintf(selector, filepath.Base(filepath.Join(control, dir)))
	}
	b := &builder{t: t, dir: t.TempDir()}
	replace := map[string]string{}
	for name, text := range files {
		at := filepath.Join(b.dir, strings.ReplaceAll(name, "/", "_"))
		replace[filepath.Join(control, name)] = at
		if err := os.WriteFile(at, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	overlay, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		t.Fatal(err)
	}
	list := filepath.Join(b.dir, "overlay.json")
	if err := os.WriteFile(list, overlay, 0o644); err != nil {
		t.Fatal(err)
	}
	b.flags = []string{"-ldflags=-s -w", "-overlay", list}
	return b
}

// program returns the path of the oracle's binary, or of a package's test binary. pkg is relative to the tests
// directory.
func (b *builder) program(pkg string) (string, error) {
	build, _ := b.built.LoadOrStore(pkg, sync.OnceValues(func() (string, error) {
		to := filepath.Join(b.dir, strings.NewReplacer("/", "_", ".", "_").Replace(pkg))
		args := []string{"build"}
		if pkg != oracle {
			args = []string{"test", "-c", "-vet=off"}
		}
		args = append(append(args, b.flags...), "-o", to, filepath.Join("..", pkg))
		if out, err := exec.Command("go", args...).CombinedOutput(); err != nil {
			return "", fmt.Errorf("build %s: %w\n%s", pkg, err, out)
		}
		return to, nil
	}))
	return build.(func() (string, error))()
}

// merge returns the patched source files, keyed by their paths below control. Each patched function starts with the
// mutated copies of its body, each guarded by its mutant's number. Line directives make compiler errors name the
// mutant.
func merge(control string, all []mutant) (map[string]string, error) {
	files := map[string]string{}
	for _, name := range patched(all) {
		text, err := os.ReadFile(filepath.Join(control, name))
		if err != nil {
			return nil, err
		}
		s, err := parse(control, name, string(text))
		if err != nil {
			return nil, err
		}
		for i := range all {
			if err := s.addMutant(i+1, &all[i]); err != nil {
				return nil, fmt.Errorf("mutant %q no longer applies: %w", all[i].name, err)
			}
		}
		files[name] = s.String()
	}
	return files, nil
}

func patched(all []mutant) (names []string) {
	for _, m := range all {
		for _, p := range m.patches {
			names = append(names, p.file)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// source is a Go file below control.
type source struct {
	path, name, text string // name is the path relative to control.
	functions        []function
}

// function is a function of a source file, with the mutated copies of its body.
type function struct {
	begin, end int // begin and end are the offsets of the body, without its braces.
	line       int // line is the line of the opening brace.
	results    bool
	broken     string
}

func parse(control, name, text string) (*source, error) {
	path := filepath.Join(control, name)
	set := token.NewFileSet()
	file, err := parser.ParseFile(set, path, text, parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	s := &source{path: path, name: name, text: text}
	for _, d := range file.Decls {
		if f, ok := d.(*ast.FuncDecl); ok {
			begin, end := set.Position(f.Body.Lbrace), set.Position(f.Body.Rbrace)
			s.functions = append(s.functions, function{begin: begin.Offset + 1, end: end.Offset, line: begin.Line, results: f.Type.Results != nil})
		}
	}
	return s, nil
}

// addMutant applies a mutant's patches for this file to copies of the affected function bodies.
func (s *source) addMutant(number int, m *mutant) error {
	bodies := make([]string, len(s.functions))
	for _, p := range m.patches {
		if s.name != p.file {
			continue
		}
		if n := strings.Count(s.text, p.old); n != 1 {
			return fmt.Errorf("%s contains this text %d times, want once:\n%s", p.file, n, p.old)
		}
		at := strings.Index(s.text, p.old)
		i := slices.IndexFunc(s.functions, func(f function) bool { return f.begin <= at && at+len(p.old) <= f.end })
		if i < 0 {
			return fmt.Errorf("in %s, this text is not inside a function body:\n%s", p.file, p.old)
		}
		if bodies[i] == "" {
			bodies[i] = s.text[s.functions[i].begin:s.functions[i].end]
		}
		bodies[i] = strings.Replace(bodies[i], p.old, p.new, 1)
	}
	for i, body := range bodies {
		if body == "" {
			continue
		}
		if !s.functions[i].results {
			body += "\nreturn\n"
		}
		s.functions[i].broken += fmt.Sprintf("\nif mutant == %d {\n//line %s:1\n%s}\n", number, m.name, body)
	}
	return nil
}

// String returns the text of the file with all mutated bodies inserted.
func (s *source) String() string {
	var b strings.Builder
	at := 0
	for i := range s.functions {
		if f := &s.functions[i]; f.broken != "" {
			fmt.Fprintf(&b, "%s%s//line %s:%d\n", s.text[at:f.begin], f.broken, s.path, f.line)
			at = f.begin
		}
	}
	return b.String() + s.text[at:]
}
