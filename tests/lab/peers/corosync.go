package peers

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"time"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/tests/lab/cluster"
)

// Corosync is a Service that runs corosync 3 with its default transport and its default real-time priority.
type Corosync struct {
	Path string // Path is the path of the corosync program.
	// Token is the token timeout, which does not grow with the number of nodes. If it is 0, all timers keep their
	// defaults.
	Token time.Duration
}

// corosyncScript runs in a new mount namespace. It gives the agent its own lock file, state and shared memory, reads
// the configuration from standard input, and executes the program $0.
const corosyncScript = `mount -t tmpfs tmpfs /run && mount -t tmpfs tmpfs /dev/shm && cat >/run/corosync.conf &&
exec "$0" -f -c /run/corosync.conf 2>&1`

func (s Corosync) command(c *cluster.Cluster, _ *cluster.Node) *exec.Cmd {
	command := exec.Command("unshare", "--mount", "--propagation", "slave", "sh", "-c", corosyncScript, s.Path)
	command.Env = append(os.Environ(), "TZ=UTC", "LC_ALL=C")
	command.Stdin = strings.NewReader(s.config(c.Nodes()))
	return command
}

// corosyncTimerMin is the lowest value that corosync accepts for its timers, in milliseconds.
const corosyncTimerMin = 30

// corosyncTimers is the part of corosyncConfig for tuning. By default, knet would ping every link four times per token
// timeout. The pings do not detect failed nodes, so the slower rate saves CPU time without delaying a removal.
const corosyncTimers = `
	token: %d
	token_coefficient: 0
	token_retransmit: %d
	hold: %d
	join: %d
	token_warning: 0
	interface {
		linknumber: 0
		knet_ping_interval: 200
		knet_ping_timeout: 2000
	}`

// corosyncConfig is corosync.conf(5) without the node list.
const corosyncConfig = `totem {
	version: 2
	cluster_name: lab
	crypto_cipher: none
	crypto_hash: none%s
}
logging {
	to_stderr: yes
	to_syslog: no
	to_logfile: no
	timestamp: hires
	blackbox: off
}
quorum {
	provider: corosync_votequorum
}
system {
	state_dir: /run
	move_to_root_cgroup: no
}
`

// config returns the configuration, which is the same for all nodes. It derives the timers from the token timeout as
// corosync does, but raises them to the minimum, because corosync would otherwise reject a timeout below 210 ms.
func (s Corosync) config(nodes []*cluster.Node) string {
	token := s.Token.Milliseconds()
	retransmit := max(token*10/42, corosyncTimerMin+3) // It must exceed hold, or every idle rotation would retransmit.
	hold := max(retransmit*8/10-10, corosyncTimerMin)
	join := min(max(token/2, corosyncTimerMin), 50)
	timers := ""
	if token != 0 {
		timers = fmt.Sprintf(corosyncTimers, token, retransmit, hold, join)
	}
	text := fmt.Sprintf(corosyncConfig, timers) + "nodelist {\n"
	for _, n := range nodes {
		text += fmt.Sprintf("\tnode {\n\t\tname: %s\n\t\tnodeid: %d\n\t\tring0_addr: %s\n\t}\n", n.Name, n.Number, n.IPv4)
	}
	return text + "}\n"
}

func (Corosync) parse(c *cluster.Cluster, line string) []change {
	return parseMembership(line, c.Names(), time.Now(), plane.Now())
}

// membershipLine matches the log line with which corosync reports a new ring, before it synchronizes its services. The
// groups are the time of day, the nodes that joined and the nodes that left.
var membershipLine = regexp.MustCompile(`(\d\d:\d\d:\d\d\.\d+) .*A new membership \S+ was formed\. Members(?: joined:([ \d]+?))?(?: left:([ \d]+))?$`)

// parseMembership returns the changes in a log line, with removals first, because a node that restarted is in both
// lists. Node 1 is names[0]. The arguments wall and boot are the current time on the two clocks.
func parseMembership(line string, names []string, wall time.Time, boot rules.Time) (changes []change) {
	match := membershipLine.FindStringSubmatch(line)
	if match == nil {
		return nil
	}
	logged, err := time.Parse(time.TimeOnly, match[1])
	if err != nil {
		return nil
	}
	const day = 24 * time.Hour
	age := (wall.Sub(wall.Truncate(day)) - logged.Sub(logged.Truncate(day)) + day) % day
	add := func(ids string, removed bool) {
		for id := range strings.FieldsSeq(ids) {
			if n, err := strconv.Atoi(id); err == nil && n >= 1 && n <= len(names) {
				changes = append(changes, change{node: names[n-1], removed: removed, at: boot.Add(-age)})
			}
		}
	}
	add(match[3], true)
	add(match[2], false)
	return changes
}
