package snapshot

import (
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"rollcall/tests/must"
	"rollcall/view/publish"
)

// connectRail is a script that creates the interface ib0 and the switch port at the other end of its cable.
const connectRail = `ip link add ib0 type veth peer name port
ip address add 192.0.2.1/24 dev ib0
ip link set ib0 up; ip link set port up
`

// TestAdviceShowsTheInterface causes each fault of a link in a network namespace, and runs the advice there.
func TestAdviceShowsTheInterface(t *testing.T) {
	must.NeedIP(t)
	must.NeedRoot(t, "creates network namespaces")
	for code, fault := range map[publish.FindingCode]struct{ cause, shows string }{
		publish.CodeLoss: { // A full-size packet does not fit through the port.
			"ip link set port mtu 100; ip neighbor add 192.0.2.2 lladdr 2:0:0:0:0:2 dev ib0; printf %999s >/dev/udp/192.0.2.2/9",
			`TX: +bytes +packets +errors +dropped.*\n( +\d+){3} +1 `,
		},
		publish.CodeFlapping: {"for i in {1..20}; do ip link set port down; ip link set port up; done", `transns.*\n.* 4\d *\n`},
		publish.CodeMTU:      {"ip link set ib0 mtu 9000", `ib0@port: .* mtu 9000`},
		publish.CodeUnreachable: {
			"ip link set port down; until ip link show ib0 | grep -q DOWN; do sleep 0.1; done", `ib0@port: <NO-CARRIER`,
		},
	} {
		for _, rail := range []string{"ib0", "192.0.2.0/24", "rail 2", ""} {
			advice := nextCheck(&publish.Finding{Code: code, Scope: publish.ScopeNode, Nodes: []string{"cn7"}, Rail: rail})
			c := exec.CommandContext(t.Context(), "bash", "-ec", connectRail+fault.cause+"\n"+strings.Split(advice, "`")[1])
			c.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET}
			if out, err := c.CombinedOutput(); err != nil || !regexp.MustCompile(fault.shows).Match(out) {
				t.Errorf("%s: %v; the output lacks %s:\n%s", advice, err, fault.shows, out)
			}
		}
	}
}
