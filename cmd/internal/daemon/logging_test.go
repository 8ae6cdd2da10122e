package daemon

import (
	"bytes"
	"encoding/json"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/rs/zerolog"

	"rollcall/cmd/internal/config/key"
	"rollcall/cmd/internal/daemon/apiserver"
	"rollcall/cmd/internal/daemon/unixsock"
	"rollcall/cmd/internal/rpc"
	"rollcall/control/protocol"
	"rollcall/tests/must"
	"rollcall/view/publish"
)

// decodeLogLine returns the fields of a JSON log line, and fails the test if a key occurs twice.
func decodeLogLine(t *testing.T, line []byte) map[string]any {
	t.Helper()
	fields, d := map[string]any{}, json.NewDecoder(bytes.NewReader(line))
	_, err := d.Token()
	must.Do(t, err)
	for d.More() {
		key, err := d.Token()
		must.Do(t, err)
		if _, duplicate := fields[key.(string)]; duplicate {
			t.Errorf("the key %q occurs twice in %s", key, line)
		}
		var value any
		must.Do(t, d.Decode(&value))
		fields[key.(string)] = value
	}
	return fields
}

// An event above level 0 keeps its severity, and no event has a duplicate key even if all its fields are set.
func TestEventLinesHaveUniqueKeys(t *testing.T) {
	names := []string{"cn002"}
	for kind := protocol.EventInstalled; kind < protocol.EventKinds; kind++ {
		var line bytes.Buffer
		logEvent(withContext(zerolog.New(&line), "cn001"), &protocol.Event{
			Kind: kind, Instance: 1, Level: 1, From: 7, To: 8, Ballot: 1, Leader: "cn001",
			Joined: names, Removed: names, Nodes: names, Why: "a reason", Rounds: 1,
		}, []string{"eth0"}, expectations{})
		fields := decodeLogLine(t, line.Bytes())
		if severity := fields["level"]; severity != "info" && severity != "warn" || fields["group_level"] != 1.0 {
			t.Errorf("event %v is logged as %s", kind, &line)
		}
	}
}

// zerolog does not detect duplicate keys, so this test checks the source of every package that logs. A chain of calls
// must not repeat a key, or use one that the logger adds to every line.
func TestLogCallsHaveUniqueKeys(t *testing.T) {
	const root = "../../.."
	calls, fset := 0, token.NewFileSet()
	for _, path := range filesOfLoggingPackages(t, root) {
		reserved := []string{zerolog.LevelFieldName, zerolog.TimestampFieldName, zerolog.MessageFieldName}
		if !strings.HasPrefix(path, root+"/cmd/internal/vm/vmd/") { // rollcall-vmd does not use withContext.
			reserved = append(reserved, "node")
		}
		file, err := parser.ParseFile(fset, path, nil, parser.SkipObjectResolution)
		must.Do(t, err)
		for n := range ast.Preorder(file) {
			if keys := logKeys(n); len(keys) > 0 {
				calls++
				if slices.Contains(keys[1:], keys[0]) || slices.Contains(reserved, keys[0]) {
					t.Errorf("%v: the log line gets the key %q twice", fset.Position(n.Pos()), keys[0])
				}
			}
		}
	}
	if calls < 100 {
		t.Errorf("found only %d log calls, so the search is broken", calls)
	}
}

// filesOfLoggingPackages returns the Go files, except tests, of all packages below root that import zerolog.
func filesOfLoggingPackages(t *testing.T, root string) (paths []string) {
	logs := map[string]bool{}
	must.Do(t, filepath.WalkDir(root, func(path string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return nil // Other tests may be creating and deleting files.
		}
		text, err := os.ReadFile(path)
		if bytes.Contains(text, []byte(`"github.com/rs/zerolog"`)) {
			logs[filepath.Dir(path)] = true
		}
		paths = append(paths, path)
		return err
	}))
	return slices.DeleteFunc(paths, func(path string) bool { return !logs[filepath.Dir(path)] })
}

// logKeys returns the literal keys in a chain of calls such as log.Info().Str("a", a).Err(err), last call first. It
// returns nil for a chain that defines a flag or builds a logger.
func logKeys(n ast.Node) (keys []string) {
	for {
		call, ok := n.(*ast.CallExpr)
		if !ok {
			return keys
		}
		method, ok := call.Fun.(*ast.SelectorExpr)
		if !ok {
			return keys
		}
		name := method.Sel.Name
		_, isField := reflect.TypeFor[*zerolog.Event]().MethodByName(name)
		switch {
		case name == "With" || name == "Flags":
			return nil
		case name == "Err" && len(call.Args) == 1:
			keys = append(keys, zerolog.ErrorFieldName)
		case isField && name != "Msgf" && len(call.Args) >= 2:
			if literal, ok := call.Args[0].(*ast.BasicLit); ok {
				key, _ := strconv.Unquote(literal.Value)
				keys = append(keys, key)
			}
		}
		n = method.X
	}
}

// The panic of a handler of the API or of an RPC is logged as an error, with its stack.
func TestPanicOfHandlerIsLogged(t *testing.T) {
	identity, err := rpc.NewIdentity(key.Ring{key.Generate()}, "tofu", "cn001")
	must.Do(t, err)
	file, err := os.Create(filepath.Join(t.TempDir(), "log"))
	must.Do(t, err)
	defer file.Close()
	_, flush := newLog(file, "info", "cn001")

	socket := filepath.Join(t.TempDir(), "api")
	api, err := unixsock.Listen(socket)
	must.Do(t, err)
	go (&apiserver.Server{}).Serve(t.Context(), api) // The server has no source.
	if _, err := publish.NewClient(socket).View(t.Context()); err == nil {
		t.Error("the API request has succeeded")
	}

	daemons, err := rpc.Listen("127.0.0.1:0")
	must.Do(t, err)
	server := &rpc.Server{Cluster: "tofu", Identity: identity, Structure: func() (*publish.Structure, error) { panic("a bug") }}
	go server.Serve(t.Context(), daemons)
	sender := rpc.NewSender(identity, zerolog.Nop())
	defer sender.Close()
	if _, err := sender.QueryStructure(t.Context(), daemons.Addr().String()); err == nil {
		t.Error("the RPC has succeeded")
	}

	must.Do(t, flush.Close())
	text, err := os.ReadFile(file.Name())
	must.Do(t, err)
	stacks := ""
	for line := range bytes.Lines(text) {
		if fields := decodeLogLine(t, line); fields["level"] == "error" {
			stacks += fields["stack"].(string)
		}
	}
	if !strings.Contains(stacks, "rollcall/cmd/internal/daemon/apiserver.") || !strings.Contains(stacks, "rollcall/cmd/internal/rpc.") {
		t.Errorf("the log lacks a stack:\n%s", text)
	}
}
