package private

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

const (
	// NodesMax is the largest number of nodes in a job with a private cluster.
	NodesMax = 1024
	// A cluster of up to singleGroupMax nodes has one group. A larger one has groups of up to groupMax nodes, because each
	// leader takes its CPU time from the job.
	singleGroupMax = 48
	groupMax       = 32
	// groupsMin is the smallest number of several groups. A cluster of two would depend on one of them.
	groupsMin = 3
	// foundersMax is the daemon's limit for a cluster of several groups.
	foundersMax = 7
)

// Member describes a node of a private cluster.
type Member struct {
	Name    string     `json:"name"`
	Aliases []string   `json:"aliases,omitempty"` // Aliases lists the node's other names: its host name, and those in the job.
	Address netip.Addr `json:"address"`
	Keeper  string     `json:"keeper"` // Keeper is the ID of the keeper that runs the node's daemon.
}

// addAlias adds a name unless the member has it. The plan goes to every node, so each byte counts NodesMax times.
func (m *Member) addAlias(name string) {
	if name != m.Name && !slices.Contains(m.Aliases, name) {
		m.Aliases = append(m.Aliases, name)
	}
}

// Directory describes a private cluster to the programs of its job. It holds no secret.
type Directory struct {
	Path    string   `json:"path"` // Path is the cluster's directory, which is the same on all nodes.
	Job     string   `json:"job"`  // Job is the ID of the Slurm or PBS job, or empty.
	Port    uint16   `json:"port"` // Port is the daemons' port for frames and RPCs.
	Members []Member `json:"members"`
}

// Socket returns the path of the daemons' API socket.
func (d *Directory) Socket() string { return filepath.Join(d.Path, socketName) }

// WitnessPort returns the port to which the kernel of a running member refuses every connection.
func (d *Directory) WitnessPort() uint16 { return d.Port + 1 }

// plan is the wrapper's second message to all keepers. Its first member is the wrapper's node.
type plan struct {
	Directory
	Cluster string        `json:"cluster"`
	Grace   time.Duration `json:"grace_ns"`
	// Presence is the address of the wrapper's presence port (see openPresence).
	Presence netip.AddrPort `json:"presence"`
	// SealedKeys holds the cluster's key once for each of Members, sealed for that member's keeper.
	SealedKeys [][]byte `json:"sealed_keys"`

	key []byte // key is the cluster's key. It is never encoded.
}

// offer is a keeper's answer to the invitation.
type offer struct {
	report
	host string // host is the job's name for the keeper's node.
}

// newPlan chooses a port and a directory that suit all nodes, and generates and seals the key.
func newPlan(in *invitation, offers []offer) (*plan, error) {
	const keyBytes, idLength = 32, 16
	id := strings.ToLower(rand.Text()[:idLength])
	p := &plan{Cluster: "job-" + id, key: make([]byte, keyBytes)}
	rand.Read(p.key)
	ports, parents := slices.Clone(in.Ports), slices.Clone(offers[0].Parents)
	positions := map[netip.Addr]int{}
	for _, o := range offers {
		if i, isKnown := positions[o.Address]; isKnown { // A job can list one host under several names.
			p.Members[i].addAlias(o.host)
			continue
		}
		m := Member{Name: cmp.Or(o.Node, o.Hostname), Address: o.Address, Keeper: o.Keeper}
		m.addAlias(o.Hostname)
		m.addAlias(o.host)
		positions[o.Address] = len(p.Members)
		p.Members = append(p.Members, m)
		if err := p.sealFor(o.PublicKey); err != nil {
			return nil, fmt.Errorf("seal the cluster's key for %s: %w; use the same release of rollcall on all nodes", o.host, err)
		}
		if ports = intersect(ports, o.Ports); len(ports) == 0 {
			return nil, fmt.Errorf("none of %d ports is free on %s and on the other nodes", len(in.Ports), o.host)
		}
		if parents = intersect(parents, o.Parents); len(parents) == 0 || parents[0] < 0 || parents[0] >= len(in.Parents) {
			return nil, fmt.Errorf("none of %s suits %s and the other nodes; set ROLLCALL_TMPDIR to a local, writable directory "+
				"with an absolute path of at most %d bytes, in which no other user can rename your files",
				strings.Join(in.Parents, ", "), o.host, parentMax)
		}
	}
	p.Port, p.Path = ports[0], filepath.Join(in.Parents[parents[0]], directoryPrefix+id)
	i, isMember := positions[in.Anchor]
	if !isMember {
		return nil, errors.New("no keeper has the address of this host")
	}
	moveToFront(p.Members, i)
	moveToFront(p.SealedKeys, i)
	return p, p.checkNames()
}

func moveToFront[T any](list []T, position int) {
	entry := list[position]
	copy(list[1:], list[:position])
	list[0] = entry
}

func intersect[T comparable](list, other []T) []T {
	return slices.DeleteFunc(list, func(entry T) bool { return !slices.Contains(other, entry) })
}

func (p *plan) checkNames() error {
	seen := map[string]bool{}
	for _, m := range p.Members {
		if seen[m.Name] {
			return fmt.Errorf("two hosts have the name %s; give each host its own name", m.Name)
		}
		seen[m.Name] = true
	}
	return nil
}

// groups divides the members evenly, and keeps neighbors together.
func (p *plan) groups() (groups [][]Member) {
	n, count := len(p.Members), 1
	if n > singleGroupMax {
		count = max((n+groupMax-1)/groupMax, groupsMin)
	}
	for i := range count {
		groups = append(groups, p.Members[i*n/count:(i+1)*n/count])
	}
	return groups
}

// firstVoters returns the number of voters with which the job may start: all members of a single group, or else the
// founders. The root adds further voters while the job runs.
func (p *plan) firstVoters() int {
	if groups := len(p.groups()); groups > 1 {
		return min(groups, foundersMax)
	}
	return len(p.Members)
}

// settings is the part of the configuration that all private clusters share. A starved node must be able to rejoin at
// any time, so nothing is quarantined. The cluster is new, so its founders need not search long for an earlier instance.
// The daemon runs none of the site's hooks and checks, and changes nothing on the host. It reaches its files through its
// working directory, so it cannot create them again after their removal.
const settings = `attach = "socket"
priority = 0
ksoftirqd = "leave"
quarantine = 0
join_window = "0s"
found_wait = "2s"
host_check = "off"
log_level = "error"
key_file = "/proc/self/fd/3"
state_dir = "/proc/self/cwd/state"
hooks = "/proc/self/cwd/hooks.d"
pin_dir = "/proc/self/cwd/pins"
`

// configuration returns the daemon's file for one member. The wrapper's node is the first founder, so it begins with the
// lowest slot, and then keeps the quorum if the only other node fails.
func (p *plan) configuration(self Member, device string) string {
	var tables strings.Builder
	var founders, contacts []string
	for id, group := range p.groups() {
		var names []string
		for _, m := range group {
			names = append(names, m.Name)
		}
		fmt.Fprintf(&tables, "[[group]]\nid = %d\nnodes = %q\n", id, strings.Join(names, ","))
		if id < foundersMax {
			founders = append(founders, group[0].Name)
			contacts = append(contacts, fmt.Sprintf("%q", netip.AddrPortFrom(group[0].Address, p.Port)))
		}
	}
	return fmt.Sprintf("cluster = %q\nnode = %q\ninterfaces = [%q]\naddress = %q\nport = %d\nrpc = \":%[5]d\"\nsocket = %q\n"+
		"grace_period = %q\nfounders = %q\ncontacts = [%s]\n%s%s", p.Cluster, self.Name, device, self.Address, p.Port, p.Socket(),
		p.Grace, strings.Join(founders, ","), strings.Join(contacts, ", "), settings, &tables)
}
