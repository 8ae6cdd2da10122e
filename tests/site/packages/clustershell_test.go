package packages

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// nodeset runs ClusterShell's nodeset outside the container, with the group source that the package installed in the
// container. That source queries the container's daemon.
func (h *host) nodeset(args ...string) string {
	h.Helper()
	settings := h.TempDir()
	groups := "[Main]\ndefault: rollcall\n" + h.run("cat /etc/clustershell/groups.conf.d/rollcall.conf")
	if err := os.WriteFile(filepath.Join(settings, "groups.conf"), []byte(groups), 0o644); err != nil {
		h.Fatal(err)
	}
	root := fmt.Sprintf("/proc/%d/root", h.init)
	c := exec.CommandContext(h.Context(), "nodeset", args...)
	c.Env = []string{"CLUSTERSHELL_CFGDIR=" + settings, "ROLLCALL_SOCKET=" + root + "/run/rollcall/rollcall.sock",
		"PATH=" + root + "/usr/bin:/usr/bin:/bin"}
	out, err := c.CombinedOutput()
	if err != nil {
		h.Fatalf("nodeset %q: %v\n%s", args, err, out)
	}
	return string(out)
}

// expectGroups checks the ClusterShell groups of a cluster of three nodes in which n3 has left.
func expectGroups(t *testing.T, h *host) {
	t.Helper()
	for _, c := range []struct {
		args []string
		want string
	}{
		{[]string{"-f", "@alive"}, "n[1-2]\n"},
		{[]string{"-f", "-a"}, "n[1-2]\n"},
		{[]string{"-ll"}, "@alive n[1-2]\n@left n3\n"},
		{[]string{"-l", "n3"}, "@left\n"},
	} {
		if got := h.nodeset(c.args...); got != c.want {
			t.Errorf("nodeset %q printed %q, want %q", c.args, got, c.want)
		}
	}
}
