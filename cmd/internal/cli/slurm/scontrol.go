package slurm

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"rollcall/cmd/internal/names"
	"rollcall/view/hostlist"
	"rollcall/view/publish"
)

const (
	callMax    = 1000             // nodes of one call: their names fit an argument
	callWithin = 2 * time.Minute  // scontrol gives up by itself when slurmctld does not answer
	saidMax    = 300              // bytes of what scontrol says that are told
	endsWithin = 10 * time.Second // after its output
)

// conf is what slurm.conf says of all nodes.
type conf struct {
	SlurmdPort, ReturnToService string
}

// ask has slurmctld tell of all nodes, and of its configuration, which may have changed.
func (c *conf) ask(ctx context.Context) (nodes []Node, err error) {
	both, ctx := errgroup.WithContext(ctx)
	both.Go(func() error { return scontrol(ctx, c.read, "show", "config") })
	both.Go(func() error {
		return scontrol(ctx, func(out io.Reader) (err error) {
			nodes, err = parseNodes(out)
			return err
		}, "show", "node")
	})
	if err := both.Wait(); err != nil {
		return nil, err
	}
	if len(nodes) == 0 {
		return nil, errors.New("slurmctld has no nodes, or does not show them to this user")
	}
	for i := range nodes {
		nodes[i].Port = cmp.Or(nodes[i].Port, c.SlurmdPort)
	}
	return nodes, nil
}

var setting = regexp.MustCompile(`(?m)^(SlurmdPort|ReturnToService)\s*=\s*(\S+)`)

func (c *conf) read(out io.Reader) error {
	text, err := io.ReadAll(io.LimitReader(out, 1<<20))
	if err != nil {
		return fmt.Errorf("read Slurm's configuration: %w", err)
	}
	for _, m := range setting.FindAllStringSubmatch(string(text), -1) {
		if m[1] == "SlurmdPort" {
			c.SlurmdPort = m[2]
		} else {
			c.ReturnToService = m[2]
		}
	}
	return nil
}

// update is one order to slurmctld.
type update struct {
	nodes  []string
	state  string
	reason string

	limited bool // it counts towards the rate limit
}

// calls are the arguments of scontrol that carry it out.
func (u *update) calls() (calls [][]string) {
	for some := range slices.Chunk(hostlist.Sorted(u.nodes), callMax) {
		call := []string{"update", "NodeName=" + hostlist.Fold(some), "State=" + u.state}
		if u.reason != "" {
			call = append(call, "Reason="+quoted(u.reason))
		}
		calls = append(calls, call)
	}
	return calls
}

// quoted has scontrol leave a reason as it is: it takes a quotation mark away at either end.
func quoted(reason string) string {
	if strings.HasPrefix(reason, `"`) || strings.HasSuffix(reason, `"`) {
		return `"` + reason + `"`
	}
	return reason
}

// scontrol runs it, without a shell, and has its output read.
func scontrol(ctx context.Context, read func(io.Reader) error, args ...string) error {
	ctx, cancel := context.WithTimeout(ctx, callWithin)
	defer cancel()
	c := exec.CommandContext(ctx, "scontrol", args...)
	c.Env = append(os.Environ(), "LC_ALL=C", "SLURM_TIME_FORMAT=standard")
	c.WaitDelay = endsWithin
	var said bytes.Buffer
	c.Stderr = &said
	out, err := c.StdoutPipe()
	if err == nil {
		err = c.Start()
	}
	if errors.Is(err, exec.ErrNotFound) {
		return errors.New("no scontrol in the PATH: install Slurm's client commands on this host, or link scontrol into /usr/local/bin")
	}
	if err != nil {
		return fmt.Errorf("run scontrol: %w", err)
	}
	unread := read(out)
	_, _ = io.Copy(io.Discard, out)
	if err := c.Wait(); err != nil {
		return fmt.Errorf("scontrol %s: %w%s", args[0], err, lastOf(said.String()))
	}
	return unread
}

// lastOf is the end of what scontrol says, which may say the same many times before.
func lastOf(said string) string {
	lines := strings.Split(strings.TrimSpace(said), "\n")
	last := lines[len(lines)-1]
	switch {
	case last == "":
		return ""
	case strings.Contains(last, "denied"):
		last += ": run this as root or as Slurm's SlurmUser"
	}
	return fmt.Sprintf(": %.*s", saidMax, last)
}

// Node is what Slurm knows of one of its nodes.
type Node struct {
	Name    string
	Host    string // the name that the host has for itself
	Address string // of its slurmd
	Port    string
	State   string    // as in IDLE+DRAIN
	Reason  string    // why it is not used
	Set     time.Time // when the reason was set; zero where Slurm does not say
}

// timeFormat is how Slurm writes times, in the local zone.
const timeFormat = "2006-01-02T15:04:05"

// reason is its text, and who set it when.
var reason = regexp.MustCompile(`^(.*) \[[^\[\]@]*@([^\[\]]*)\]$`)

// further begins each line of a reason but the first.
const further = "          "

// parseNodes reads what `scontrol show node` prints: keys and values, each node from a line that begins with its name.
// Only a port that is not everybody's is shown.
func parseNodes(r io.Reader) ([]Node, error) {
	var nodes []Node
	var key string
	lines := bufio.NewScanner(r)
	lines.Buffer(nil, 1<<20)
	for lines.Scan() {
		line := lines.Text()
		if name, ok := strings.CutPrefix(line, "NodeName="); ok {
			name, _, _ = strings.Cut(name, " ")
			nodes = append(nodes, Node{Name: name, Host: name})
			continue
		}
		if len(nodes) == 0 {
			continue
		}
		n := &nodes[len(nodes)-1]
		if more, ok := strings.CutPrefix(line, further); ok && key == "Reason" {
			n.Reason += "\n" + more
			continue
		}
		var value string
		switch key, value, _ = strings.Cut(strings.TrimPrefix(line, "   "), "="); key {
		case "NodeAddr":
			n.reachedAt(value)
		case "State":
			n.State, _, _ = strings.Cut(value, " ")
		case "Reason":
			n.Reason = value
			if m := reason.FindStringSubmatch(value); m != nil {
				n.Reason = m[1]
				n.Set, _ = time.ParseInLocation(timeFormat, m[2], time.Local)
			}
		}
	}
	if err := lines.Err(); err != nil {
		return nil, fmt.Errorf("read the nodes of Slurm: %w", err)
	}
	return nodes, nil
}

// reachedAt reads the line of an address, which has the host's name and the port as well.
func (n *Node) reachedAt(line string) {
	var rest string
	n.Address, rest, _ = strings.Cut(line, " ")
	for word := range strings.FieldsSeq(rest) {
		switch key, value, _ := strings.Cut(word, "="); key {
		case "NodeHostName":
			n.Host = value
		case "Port":
			n.Port = value
		}
	}
}

// use is what the words of a state tell together.
type use uint8

const (
	serves   use = 1 << iota // Slurm starts jobs there
	works                    // it has some
	reserved                 // for maintenance: it takes that reservation's jobs alone
	leaves                   // it finishes its jobs and takes no more, and its reason says why
	down                     // nothing runs there
	off                      // to save power
	other                    // it reboots, or is about to be switched off or on; and all that only another Slurm knows
)

var words = map[string]use{
	"IDLE": serves, "UNKNOWN": serves, "NOT_RESPONDING": serves, "RESERVED": serves, "PLANNED": serves, "BLOCKED": serves,
	"CLOUD": serves, "DYNAMIC_NORM": serves, "DYNAMIC_FUTURE": serves, "PERFCTRS": serves,
	"ALLOCATED": works, "MIXED": works, "COMPLETING": works,
	"MAINTENANCE": reserved, "MAINT": reserved,
	"DRAIN": leaves, "FAIL": leaves, "INVALID_REG": leaves, "REBOOT_REQUESTED": leaves, "POWER_DOWN": leaves,
	"DOWN": down, "POWERED_DOWN": off,
}

// use reads the state and its flags. Old versions mark a node that does not answer with a star.
func (n *Node) use() (u use) {
	for word := range strings.SplitSeq(n.State, "+") {
		if tells, ok := words[strings.TrimSuffix(word, "*")]; ok {
			u |= tells
		} else {
			u |= other
		}
	}
	return u
}

// harmed reports whether a crash of the node harms jobs: those that it has, and those that Slurm would start there. A
// reason alone says nothing of that. Some versions keep it when they resume a node.
func (n *Node) harmed() bool {
	u := n.use()
	return u&^(serves|works) == 0 || u&works != 0 && u&(down|off|other) == 0
}

// explained reports whether somebody takes the node out of use, and said why.
func (n *Node) explained() bool { return n.use()&leaves != 0 && n.Reason != "" }

// resumable reports whether the node is DOWN, and nothing else keeps it from being used.
func (n *Node) resumable() bool { return n.use()&^(serves|works|reserved) == down }

// ours reports whether Rollcall set the node DOWN, and nobody changed that or added a word.
func (n *Node) ours() bool { return n.resumable() && written.MatchString(n.Reason) }

// Label is the state in small letters, as sinfo has it.
func (n *Node) Label() string { return strings.ToLower(cmp.Or(n.State, "?")) }

// machinesOf lists the virtual machines, which may be nodes of Slurm. One that dies, or whose host does, is DOWN for
// Slurm, which switches it off after a while and then leaves it DOWN for good, though it can be started for the next
// job like all others. A cluster that has no machines says so by an error.
func machinesOf(ctx context.Context, client *publish.Client) map[string]bool {
	d, err := client.Virtual(ctx)
	if err != nil {
		return nil
	}
	names := map[string]bool{}
	for i := range d.Clusters {
		for _, m := range d.Clusters[i].Machines {
			names[m.Name] = true
		}
	}
	return names
}

// ofCloud reports whether Slurm starts the node when it has jobs for it, as it does virtual machines.
func (n *Node) ofCloud() bool { return slices.Contains(strings.Split(n.State, "+"), "CLOUD") }

// forgotten reports whether Slurm set the node DOWN by itself, and has switched it off since.
func (n *Node) forgotten() bool {
	return n.use()&^serves == down|off && (n.Reason == silent || n.Reason == rebooted || n.Reason == late)
}

// Whether a slurmd answers is asked of itself: Slurm learns late that a node is silent, and asks it no more once it is
// DOWN. A slurmd that is sent nothing closes the connection, and writes a line about that. One that hangs does not,
// though its kernel takes the connection.
const (
	resolveWithin = 2 * time.Second
	connectWithin = 300 * time.Millisecond // a kernel answers at once
	closeWithin   = 2 * time.Second        // a busy host takes longer to run slurmd
	askedAtOnce   = 1024
)

// answer is what became of asking; an error is this host's own, and tells nothing of the node.
type answer struct {
	answers bool
	err     error
}

// ask asks the slurmds of nodes, by the nodes' names.
func ask(ctx context.Context, nodes []*Judged) map[string]answer {
	list := make([]answer, len(nodes))
	var asked errgroup.Group
	asked.SetLimit(askedAtOnce)
	for i, n := range nodes {
		asked.Go(func() error {
			list[i].answers, list[i].err = answers(ctx, &n.Node)
			return nil
		})
	}
	_ = asked.Wait()
	all := make(map[string]answer, len(nodes))
	for i, n := range nodes {
		all[n.Name] = list[i]
	}
	return all
}

// resolver remembers answers that came after resolveWithin, so that a dead name server only delays a check.
var resolver names.Resolver

func answers(ctx context.Context, n *Node) (bool, error) {
	resolving, cancel := context.WithTimeout(ctx, resolveWithin)
	defer cancel()
	addresses, err := resolver.Lookup(resolving, n.Address)
	if err != nil {
		return false, err
	}
	for _, address := range addresses { // slurmd listens at one of them
		if err = knock(ctx, net.JoinHostPort(address.String(), n.Port)); err == nil {
			return true, nil
		}
		if ctx.Err() != nil || !slices.ContainsFunc(silence, func(s error) bool { return errors.Is(err, s) }) {
			return false, err
		}
	}
	return false, nil
}

// silence are errors of a connection that tell of the other end.
var silence = []error{
	syscall.ECONNREFUSED, syscall.ECONNRESET, syscall.EHOSTUNREACH, syscall.EHOSTDOWN, syscall.ETIMEDOUT,
	context.DeadlineExceeded, os.ErrDeadlineExceeded,
}

// knock connects, sends nothing, and waits until the other end has noticed.
func knock(ctx context.Context, address string) error {
	dialer := net.Dialer{Timeout: connectWithin}
	c, err := dialer.DialContext(ctx, "tcp", address)
	if err != nil {
		return err
	}
	defer c.Close()
	if err := c.SetDeadline(time.Now().Add(closeWithin)); err != nil {
		return err
	}
	if err := c.(*net.TCPConn).CloseWrite(); err != nil {
		return err
	}
	_, err = io.Copy(io.Discard, c)
	return err
}
