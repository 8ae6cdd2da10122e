package snapshot

import (
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"rollcall/tests/must"
	"rollcall/view/publish"
)

// TestAdviceShowsTheInterface runs the advice for each fault of a link, with the loopback interface as the rail.
func TestAdviceShowsTheInterface(t *testing.T) {
	_, err := exec.LookPath("ip")
	must.Need(t, "needs ip", err)
	for code, want := range map[publish.FindingCode]string{
		publish.CodeLoss: `(?s)lo:.*errors.*carrier`, publish.CodeFlapping: `(?s)lo:.*errors.*carrier`,
		publish.CodeMTU: `lo:.* mtu \d+`, publish.CodeUnreachable: `lo: <.*> .*state `,
	} {
		for _, rail := range []string{"lo", "127.0.0.0/8", "rail 2", ""} {
			advice := nextCheck(&publish.Finding{Code: code, Scope: publish.ScopeNode, Nodes: []string{"cn7"}, Rail: rail})
			command := strings.Fields(strings.Split(advice, "`")[1])
			out, err := exec.CommandContext(t.Context(), command[0], command[1:]...).CombinedOutput()
			if err != nil || !regexp.MustCompile(want).Match(out) {
				t.Errorf("%s: %v; the output lacks %s:\n%s", advice, err, want, out)
			}
		}
	}
}
