package nodesync

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"rollcall/cmd/internal/host/names"
	"rollcall/cmd/internal/slurm/client"
	"rollcall/view/hostlist"
	"rollcall/view/publish"
)

// callMax limits the nodes of one call, so that their names fit in one argument.
const callMax = 1000

// conf holds the settings of slurm.conf that the service needs.
type conf struct {
	SlurmdPort, ReturnToService string
}

// fetch returns all nodes from slurmctld. It also reloads the configuration, which may have changed.
func (c *conf) fetch(ctx context.Context) (nodes []Node, err error) {
	both, ctx := errgroup.WithContext(ctx)
	both.Go(func() error { return client.Scontrol(ctx, c.read, "show", "config") })
	both.Go(func() error {
		return client.Scontrol(ctx, func(out io.Reader) (err error) {
			nodes, err = parseNodes(out)
			return err
		}, "show", "node")
	})
	if err := both.Wait(); err != nil {
		return nil, err
	}
	if len(nodes) == 0 {
		return nil, errors.New("slurmctld has no nodes, or hides them from this user")
	}
	for i := range nodes {
		nodes[i].Port = cmp.Or(nodes[i].Port, c.SlurmdPort)
	}
	return nodes, nil
}

// fetchNodes returns the nodes with the given names from slurmctld.
func fetchNodes(ctx context.Context, names []string) (nodes []Node, err error) {
	for some := range slices.Chunk(hostlist.Sorted(names), callMax) {
		err := client.Scontrol(ctx, func(out io.Reader) error {
			more, err := parseNodes(out)
			nodes = append(nodes, more...)
			return err
		}, "show", "node", hostlist.Fold(some))
		if err != nil {
			return nil, err
		}
	}
	return nodes, nil
}

var confSetting = regexp.MustCompile(`(?m)^(SlurmdPort|ReturnToService)\s*=\s*(\S+)`)

func (c *conf) read(out io.Reader) error {
	text, err := io.ReadAll(io.LimitReader(out, 1<<20))
	if err != nil {
		return fmt.Errorf("read Slurm's configuration: %w", err)
	}
	for _, m := range confSetting.FindAllStringSubmatch(string(text), -1) {
		if m[1] == "SlurmdPort" {
			c.SlurmdPort = m[2]
		} else {
			c.ReturnToService = m[2]
		}
	}
	return nil
}

// update is one change of node state in Slurm.
type update struct {
	nodes  []string
	state  string
	reason string

	limited bool // limited is true if the update counts toward the rate limit.
}

// calls returns the arguments of the scontrol commands that apply the update.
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

// quoted protects a reason from scontrol, which strips one quotation mark from each end.
func quoted(reason string) string {
	if strings.HasPrefix(reason, `"`) || strings.HasSuffix(reason, `"`) {
		return `"` + reason + `"`
	}
	return reason
}

// Node is a node as Slurm reports it.
type Node struct {
	Name     string
	Host     string // Host is the NodeHostName.
	Address  string // Address is the address of the node's slurmd.
	Port     string
	State    string    // State is the state with its flags, such as IDLE+DRAIN.
	Reason   string    // Reason says why the node is out of use.
	Set      time.Time // Set is when the reason was set, or zero if Slurm does not report it.
	BootedAt time.Time // BootedAt is the boot time that the node's slurmd has last reported, or zero.
}

// timeFormat is Slurm's format for local times.
const timeFormat = "2006-01-02T15:04:05"

// reasonLine matches the text of a reason, followed by the user and the time that Slurm appends.
var reasonLine = regexp.MustCompile(`^(.*) \[[^\[\]@]*@([^\[\]]*)\]$`)

// continuation is the indentation of every line of a reason except the first.
const continuation = "          "

// parseNodes parses the output of `scontrol show node`, in which each node starts with a NodeName= line. The output
// contains a port only if it differs from SlurmdPort.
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
		if more, ok := strings.CutPrefix(line, continuation); ok && key == "Reason" {
			n.Reason += "\n" + more
			continue
		}
		var value string
		switch key, value, _ = strings.Cut(strings.TrimPrefix(line, "   "), "="); key {
		case "NodeAddr":
			n.parseAddress(value)
		case "BootTime":
			value, _, _ = strings.Cut(value, " ")
			n.BootedAt, _ = time.ParseInLocation(timeFormat, value, time.Local) // Slurm shows "None" if it has no report.
		case "State":
			n.State, _, _ = strings.Cut(value, " ")
		case "Reason":
			n.Reason = value
			if m := reasonLine.FindStringSubmatch(value); m != nil {
				n.Reason = m[1]
				n.Set, _ = time.ParseInLocation(timeFormat, m[2], time.Local)
			}
		}
	}
	if err := lines.Err(); err != nil {
		return nil, fmt.Errorf("read Slurm's nodes: %w", err)
	}
	return nodes, nil
}

// parseAddress parses the NodeAddr line, which also contains the host name and the port.
func (n *Node) parseAddress(line string) {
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

// fetchVMNames returns the names of the VMs, which may be Slurm nodes. If a VM or its host dies, Slurm sets the VM
// DOWN, later powers it off, and never resumes it, although it could be started for the next job. The daemon returns an
// error if the cluster has no VMs, and the result is then nil.
func fetchVMNames(ctx context.Context, client *publish.Client) map[string]bool {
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

// The service probes slurmd directly, because Slurm notices a silent node late and stops checking once it is DOWN. A
// working slurmd closes a connection on which it receives nothing, and logs a line about it. A hung slurmd does not,
// although its kernel accepts the connection.
const (
	resolveTimeout   = 2 * time.Second
	connectTimeout   = 300 * time.Millisecond // A kernel answers immediately.
	closeTimeout     = 2 * time.Second        // A busy host needs longer to schedule slurmd.
	concurrentProbes = 1024
)

// probeResult is the result of a probe. err is a local failure, which says nothing about the node.
type probeResult struct {
	answers bool
	err     error
}

// probeAll probes the slurmds of nodes concurrently, and returns the results by Slurm node name.
func probeAll(ctx context.Context, nodes []*JudgedNode) map[string]probeResult {
	list := make([]probeResult, len(nodes))
	var asked errgroup.Group
	asked.SetLimit(concurrentProbes)
	for i, n := range nodes {
		asked.Go(func() error {
			list[i].answers, list[i].err = probeNode(ctx, &n.Node)
			return nil
		})
	}
	_ = asked.Wait()
	all := make(map[string]probeResult, len(nodes))
	for i, n := range nodes {
		all[n.Name] = list[i]
	}
	return all
}

// resolver remembers answers that came after resolveTimeout, so that a dead name server only delays a check.
var resolver names.Resolver

func probeNode(ctx context.Context, n *Node) (bool, error) {
	resolving, cancel := context.WithTimeout(ctx, resolveTimeout)
	defer cancel()
	addresses, err := resolver.Lookup(resolving, n.Address)
	if err != nil {
		return false, err
	}
	for _, address := range addresses { // slurmd listens on one of the addresses.
		if err = probeAddress(ctx, net.JoinHostPort(address.String(), n.Port)); err == nil {
			return true, nil
		}
		if ctx.Err() != nil || !slices.ContainsFunc(remoteErrors, func(s error) bool { return errors.Is(err, s) }) {
			return false, err
		}
	}
	return false, nil
}

// remoteErrors are the connection errors that show that the remote end does not answer.
var remoteErrors = []error{
	syscall.ECONNREFUSED, syscall.ECONNRESET, syscall.EHOSTUNREACH, syscall.EHOSTDOWN, syscall.ETIMEDOUT,
	context.DeadlineExceeded, os.ErrDeadlineExceeded,
}

// probeAddress connects, sends nothing, and waits until the remote end closes the connection.
func probeAddress(ctx context.Context, address string) error {
	dialer := net.Dialer{Timeout: connectTimeout}
	c, err := dialer.DialContext(ctx, "tcp", address)
	if err != nil {
		return err
	}
	defer c.Close()
	if err := c.SetDeadline(time.Now().Add(closeTimeout)); err != nil {
		return err
	}
	if err := c.(*net.TCPConn).CloseWrite(); err != nil {
		return err
	}
	_, err = io.Copy(io.Discard, c)
	return err
}
