package publish

import (
	"errors"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"rollcall/tests/must"
)

// TestClientsTrustOnlyTheirOwnPrivateDirectory changes the directory of a running daemon. The owner of any other
// directory does not matter, because a site's daemon belongs to another user than its clients.
func TestClientsTrustOnlyTheirOwnPrivateDirectory(t *testing.T) {
	program := compile(t, "testdata/query.c")
	giveAway := func(t *testing.T, dir string) {
		must.NeedRoot(t, "the test gives a directory away")
		must.Do(t, os.Chown(dir, 1, 1))
	}
	for name, c := range map[string]struct {
		directory string
		change    func(t *testing.T, dir string)
		isTrusted bool
	}{
		"own":      {privatePrefix + "a", func(*testing.T, string) {}, true},
		"site":     {"rollcall", giveAway, true},
		"foreign":  {privatePrefix + "a", giveAway, false},
		"writable": {privatePrefix + "a", func(t *testing.T, dir string) { must.Do(t, os.Chmod(dir, 0o777)) }, false},
		"link": {privatePrefix + "a", func(t *testing.T, dir string) {
			must.Do(t, errors.Join(os.Rename(dir, dir+"b"), os.Symlink(dir+"b", dir)))
		}, false},
	} {
		t.Run(name, func(t *testing.T) {
			parent, err := os.MkdirTemp("", "rollcall-test") // The name from t.TempDir is too long for the sockets.
			must.Do(t, err)
			t.Cleanup(func() { os.RemoveAll(parent) })
			dir := filepath.Join(parent, c.directory)
			h := newHost(t, func(h *host) { h.socket = dir + "/rollcall.sock" })
			l, err := net.Listen("unix", h.socket)
			must.Do(t, err)
			defer l.Close()
			go http.Serve(l, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte("{}")) }))
			earlier := h.open()
			c.change(t, dir)

			isAccepted := func(err error) bool {
				if err != nil && (!errors.Is(err, ErrUnreachable) || !errors.Is(err, os.ErrPermission)) {
					t.Errorf("got %v, want a refusal", err)
				}
				return err == nil
			}
			_, openErr := Open(h.socket)
			_, viewErr := NewClient(h.socket).View(t.Context())
			output, _ := exec.Command(program, dir+"//rollcall.sock").Output() // The output shows the result.
			if !c.isTrusted && !strings.Contains(string(output), "another user") {
				t.Errorf("the C program has printed %q, want a refusal", output)
			}
			got := map[string]bool{
				"Open": isAccepted(openErr), "Reopen": isAccepted(earlier.Reopen()), "Client": isAccepted(viewErr), "C": string(output) == "open\n",
			}
			want := map[string]bool{"Open": c.isTrusted, "Reopen": c.isTrusted, "Client": c.isTrusted, "C": c.isTrusted}
			if diff := cmp.Diff(want, got); diff != "" {
				t.Error(diff)
			}
		})
	}
}
