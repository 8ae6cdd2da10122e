package clitest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"rollcall/cmd/internal/daemon/apiserver"
	"rollcall/cmd/internal/daemon/unixsock"
	"rollcall/cmd/internal/daemon/wakeup"
	"rollcall/view"
	"rollcall/view/publish"
)

// Daemon is a daemon without a cluster. It answers with the data that the test sets.
type Daemon struct {
	wakeup.Signal
	Socket string
	Stop   func()

	IsGroupSilent atomic.Bool // IsGroupSilent is true if the group does not answer an inquiry.
	// IsQuarantining makes the group report cn004 as quarantined.
	IsQuarantining atomic.Bool

	Mu           sync.Mutex
	Doc          publish.Document
	History      []publish.EventDocument
	Requests     []publish.Order
	Refuse       string
	Rotated      bool   // Rotated is true if the next key is already signing.
	Signs        string // Signs overrides the id of the signing key, unless it is empty.
	Silent       bool   // Silent is true if the daemons of cn003 and cn005 do not answer.
	Paced        publish.Pacing
	Left         bool // Left is true if the node left at the operator's request.
	LeaseExpired bool
	HasNotJoined bool
	BlockedBy    string
	IsVM         bool // IsVM is true if the node belongs to a virtual cluster.
	VMProblems   []string
	LeaveWarning string
	AwayUntil    time.Time
	Generations  float64
	Hosts        []publish.VirtualHost
	ViewRequests int // ViewRequests counts the requests for the view.
}

// Start serves a fake daemon of a group of four nodes until the test ends.
func Start(t *testing.T) *Daemon {
	t.Helper()
	f := &Daemon{Socket: filepath.Join(t.TempDir(), "socket"), Doc: Document(7), History: history(), Paced: Ticking()}
	f.Serve(t)
	t.Cleanup(func() { f.Stop() })
	return f
}

// Serve answers requests until Stop is called.
func (f *Daemon) Serve(t *testing.T) {
	t.Helper()
	l, err := unixsock.Listen(f.Socket)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	server := &apiserver.Server{Source: f, Routes: f.Routes()}
	if g, err := user.LookupGroupId(strconv.Itoa(os.Getgid())); err == nil {
		server.Group = g.Name // This lets the tests send commands without being root.
	}
	go func() { done <- server.Serve(ctx, l) }()
	f.Stop = sync.OnceFunc(func() {
		cancel()
		if err := <-done; err != nil && !errors.Is(err, context.Canceled) {
			t.Errorf("fake daemon: %v", err)
		}
	})
}

// Second returns the given second of the minute in which all fake events happen.
func Second(n int) time.Time { return time.Date(2026, 11, 22, 10, 20, n, 5e6, time.UTC) }

// Document returns a view of cn001 to cn004, in which cn002 is stale and cn004 was removed.
func Document(epoch uint64) publish.Document {
	v := &view.View{Cluster: "tofu", Instance: 2, Epoch: epoch, Leader: "cn001"}
	for i, name := range []string{"cn001", "cn002", "cn003"} {
		v.Members = append(v.Members, view.Identity{Name: name, Slot: uint16(i), Incarnation: uint64(0xa0 + i)})
	}
	state := func(m view.Identity) view.State {
		if m.Name == "cn002" {
			return view.Stale
		}
		return view.Alive
	}
	d := publish.NewDocument(v, state, []publish.Member{{Name: "cn004", Slot: 3, State: view.Gone, Since: Second(4)}})
	d.Members[0].Since, d.Members[1].Since = Second(2), Second(3) // The time is unknown for cn003.
	d.Valid, d.LeaseMS, d.MonoNS = true, 312, 99
	d.At = time.Date(2026, 11, 22, 10, 20, 30, 40, time.UTC)
	return d
}

// Ticking returns the status of a healthy kernel pacer.
func Ticking() publish.Pacing {
	return publish.Pacing{
		Pacer: "kernel", Ticking: true, CPU: 3, Ticks: 36_000, IntervalUS: 100_000, LateUS: 12, LatestUS: 230,
		Levels: []publish.PacedLevel{{Level: 0, IntervalUS: 100_000, Kernel: 35_000, Thread: 9}},
	}
}

func history() []publish.EventDocument {
	return []publish.EventDocument{
		{Number: 1, Kind: "founded", At: Second(1), AtNS: 1e9, Node: "cn001", Instance: 2, Top: true, Ballot: "0.1.0", Leader: "cn001"},
		{Number: 2, Kind: "installed", At: Second(2), AtNS: 2e9, Node: "cn001", Instance: 2, Top: true, From: 5, To: 6, Ballot: "0.1.0",
			Leader: "cn001", Joined: []string{"cn001", "cn002", "cn003", "cn004"}, Why: "asked to join", RoundsUsed: 1},
		{Number: 3, Kind: "suspect", At: Second(3), AtNS: 3e9, Node: "cn001", Instance: 2, Top: true, Leader: "cn001", Suspected: []string{"cn004"}},
		{Number: 4, Kind: "installed", At: Second(4), AtNS: 4e9, Node: "cn001", Instance: 2, Top: true, From: 6, To: 7, Ballot: "0.1.0",
			Leader: "cn001", Removed: []string{"cn004"}, Why: "5 rounds unanswered", RoundsUsed: 1,
			Evidence: []publish.Evidence{{Name: "cn004", Slot: 3, Missed: 5, LastEchoNS: 3.4e9, Why: "5 rounds unanswered",
				Round: 65, Answered: 60, Rails: [4]uint64{60, 58}, Through: "cn[002-003]"}},
			LastEvidenceNS: 3_500_000_000, VerdictNS: 3_950_000_000, CommitNS: 3_950_120_000, InstallNS: 3_950_180_000},
	}
}

func (f *Daemon) View() publish.Document {
	f.Mu.Lock()
	defer f.Mu.Unlock()
	f.ViewRequests++
	return f.Doc
}

// Set changes the view and notifies watchers.
func (f *Daemon) Set(change func(*publish.Document)) {
	f.Mu.Lock()
	change(&f.Doc)
	f.Mu.Unlock()
	f.Raise()
}

func (f *Daemon) Group(_ context.Context, which string) (publish.GroupDocument, error) {
	if which == "rack9" {
		return publish.GroupDocument{}, fmt.Errorf("no group %q: rollcall tree -o wide lists them", which)
	}
	if f.HasNotJoined {
		return publish.GroupDocument{Cluster: "tofu", Role: "absent"}, nil
	}
	if which == "rack7" {
		return publish.GroupDocument{Cluster: "tofu", Instance: 2, Group: 7, Name: which, Role: "other"}, nil
	}

	entry := func(slot uint16, s view.State) publish.GroupEntry {
		return publish.GroupEntry{
			Name: fmt.Sprintf("cn%03d", slot+1), Slot: slot, State: s, Incarnation: publish.Hex(0xa0 + uint64(slot)),
			Addresses: []string{fmt.Sprintf("10.0.0.%d:7746", slot+1)}, EchoAgeMS: 12, AgentAgeMS: 480, RTTNS: 84_321,
			Accepted: 7, Committed: 7, Keys: []string{"1f0c22aa", "9d31c0e5"},
		}
	}
	g := publish.GroupDocument{
		Schema: publish.Schema, Cluster: "tofu", Instance: 2, Role: "leader", Leader: "cn001", Ballot: "0.1.0",
		Accepted: 7, Committed: 7, Roster: publish.Hex(9), Round: 4321, Quorum: 2, Key: "1f0c22aa", NextKey: "9d31c0e5",
		Members: []publish.GroupEntry{entry(0, view.Alive), entry(1, view.Stale), entry(2, view.Alive)},
	}
	g.Members[1].AgentAgeMS, g.Members[1].AgentExited, g.Members[1].Relayed = 45_000, true, true
	g.Members[1].Keys, g.Members[1].Since = []string{"1f0c22aa"}, Second(3)
	if f.Rotated {
		g.Key, g.NextKey = g.NextKey, ""
		g.Members[1].Keys = g.Members[0].Keys
	}
	if f.Signs != "" {
		g.Key = f.Signs
	}
	g.Members[2].EchoAgeMS, g.Members[2].AgentAgeMS, g.Members[2].RTTNS = -1, -1, 0
	if which == "rack1" { // rack1 is not this node's group.
		g.Group, g.Role, g.Leader, g.Ballot, g.Round = 1, "other", "cn002", "1.-.-", 0
		for i := range g.Members {
			m := &g.Members[i]
			*m = publish.GroupEntry{Name: m.Name, Slot: m.Slot, State: view.Alive, Incarnation: m.Incarnation, EchoAgeMS: -1, AgentAgeMS: -1}
		}
	}
	g.Name = which
	return g, nil
}

// Tree returns five groups of two nodes. Group 2 has lost one node and group 4 has lost both.
func (f *Daemon) Tree(context.Context) publish.TreeDocument {
	d := f.View()
	d.Members = nil
	var groups []publish.TreeBranch
	for g := range uint16(5) {
		groups = append(groups, publish.TreeBranch{Group: g, Name: fmt.Sprintf("rack%d", g), Seq: 3, Down: []publish.Member{}})
		for slot := range uint16(2) {
			m := publish.Member{Name: fmt.Sprintf("cn%03d", 2*g+slot+1), Group: g, Slot: slot, Incarnation: publish.Hex(1), State: view.Alive}
			switch {
			case !d.Valid:
				m.State = view.Unknown
			case g == 4, g == 2 && slot == 1:
				m.State, m.Since, m.Incarnation = view.Gone, Second(int(g)+10*int(slot)), ""
			case f.Silent && (g == 1 || g == 2) && slot == 0:
				m.State = view.Stale
			}
			d.Members = append(d.Members, m)
		}
	}
	groups[3].Name, groups[2].Generation = "", 2
	return publish.NewTree(&d, groups, publish.Structure{
		Leaders: map[uint16]string{0: "cn001", 1: "cn003", 2: "cn005", 3: "cn007"}, Seats: []string{"cn001", "cn003", "cn005"},
	})
}

// FindingsAbout returns a finding of packet loss for each node. The name "uplink" stands for the uplink of rack1, and
// "none" for no finding.
func FindingsAbout(nodes []string) []publish.Finding {
	list := []publish.Finding{}
	for _, name := range nodes {
		f := publish.Finding{
			Code: publish.CodeLoss, Scope: publish.ScopeNode, Nodes: []string{name}, Rail: "hsn0", Loss: 0.0512, Since: Second(9),
			Evidence: "41 of 800 probes to 8 peers were lost", NextCheck: "check the cable",
		}
		if name == "uplink" {
			f.Code, f.Scope, f.Nodes, f.Groups = publish.CodeMTU, publish.ScopeUplink, nil, []string{"rack1"}
		}
		if name != "none" {
			list = append(list, f)
		}
	}
	return list
}

func (f *Daemon) Findings() publish.FindingsDocument {
	d := f.View()
	return publish.FindingsDocument{
		Schema: publish.Schema, Cluster: d.Cluster, Valid: d.Valid, Findings: d.Findings, Omitted: d.FindingsOmitted, BlockedBy: f.BlockedBy,
	}
}

// findingsOf returns the findings that concern a node of group 0. The caller must hold f.mu.
func (f *Daemon) findingsOf(node string) []publish.Finding {
	return slices.DeleteFunc(slices.Clone(f.Doc.Findings), func(f publish.Finding) bool { return !f.Concerns(node, 0) })
}

func (f *Daemon) Diff(from, to uint64) (publish.DiffDocument, error) {
	if from < 5 || to > 7 {
		return publish.DiffDocument{}, fmt.Errorf("this node does not hold epoch %d: it has some of 5 to 7", from)
	}
	a, b := Document(from), Document(to)
	d := publish.DiffDocument{
		Schema: publish.Schema, Cluster: a.Cluster, Instance: a.Instance, From: a.Epoch,
		To: b.Epoch, Joined: []string{}, Removed: []string{}, Restarted: []string{},
	}
	if from != to {
		d.Removed, d.Restarted = []string{"cn004"}, []string{"cn002", "cn003"}
	}
	return d, nil
}

func (f *Daemon) Verify(context.Context) (publish.VerifyDocument, error) {
	f.Mu.Lock()
	defer f.Mu.Unlock()
	d := publish.VerifyDocument{Schema: publish.Schema, Cluster: "tofu", Asked: 4, Agree: true, Silent: []string{"cn004"}, Views: []publish.Verdict{
		{Instance: 2, Epoch: 7, Hash: publish.Hex(0xabc), Valid: true, Nodes: []string{"cn001", "cn002"}},
		{Instance: 2, Epoch: 6, Hash: publish.Hex(0xdef), Nodes: []string{"cn003"}},
	}}
	if !f.Doc.Valid {
		d.Agree, d.Views[1].Epoch = false, 7
	}
	return d, nil
}

func (f *Daemon) Status(context.Context) publish.StatusDocument {
	f.Mu.Lock()
	defer f.Mu.Unlock()
	role := "leader"
	if f.Left {
		role = "left"
	}
	return publish.StatusDocument{
		Schema: publish.Schema, Cluster: "tofu", Node: "cn001", Role: role, Instance: 2, Epoch: 7, Leader: "cn001",
		Key: "1f0c22aa", Keys: []string{"1f0c22aa", "9d31c0e5"}, Virtual: f.IsVM,
		Places: []publish.Place{
			{Level: 1, Slot: 3, Role: "follower", Leader: "cn002"},
			{Level: 1, Slot: 249, Seat: true, Role: "absent", Awaiting: "founder cn002"},
		},
		Incarnation: publish.Hex(0xa0), Valid: !f.LeaseExpired, LeaseMS: 312, Roster: publish.Hex(9), Profile: "safe",
		IntervalUS: 100_000, Rounds: 5, Plane: "kernel", Attach: "tc", Transport: "udp", Interface: "hsn0",
		Address: "10.0.0.1:7746", PinDir: "/sys/fs/bpf/rollcall/tofu", Refused: []string{"native: the driver has no XDP"},
		Rails: []publish.Rail{
			{Interface: "hsn0", Address: "10.0.0.1:7746", Attach: "tc"},
			{Interface: "eth1", Address: "10.1.0.1:7746", Attach: "native", LostTo: []string{"cn003", "cn004"}},
		},
		LeaveWarning: f.LeaveWarning, GenerationsUsed: f.Generations, ExpectedAwayUntil: f.AwayUntil,
		Amiss: f.VMProblems, Findings: f.findingsOf("cn001"), Pacing: f.Paced,
		PID: 4711, Realtime: true, Started: time.Date(2026, 11, 22, 10, 20, 0, 0, time.UTC), Version: "v0.1.0",
		Socket: "/run/rollcall/rollcall.sock", Config: "/etc/rollcall/rollcall.toml",
	}
}

func (f *Daemon) Node(ctx context.Context, name string) (publish.NodeDocument, bool) {
	d := publish.NodeDocument{
		Schema: publish.Schema, Cluster: "tofu", Role: "member", RPC: "10.0.0.3:7746", Wire: [2]int{1, 1}, Events: []publish.EventDocument{},
	}
	g, _ := f.Group(ctx, "")
	switch name {
	case "", "cn001":
		own := f.Status(ctx)
		d.Role, d.GroupEntry, d.Own = "leader", g.Members[0], &own
		d.Denied = &publish.Denied{Frames: map[string]uint64{"bad_tag": 2, "stranger": 5}, Calls: 2}
	case "cn002":
		d.GroupEntry = g.Members[1]
	case "cn004":
		d.Role, d.RPC, d.Wire, d.Events = "", "", [2]int{}, f.Events(1)
		d.GroupEntry = publish.GroupEntry{Name: name, Slot: 3, State: view.Gone, Since: Second(4), EchoAgeMS: -1, AgentAgeMS: -1}
		down := Maintenance()
		d.Expected = &down
	default:
		return d, false
	}
	f.Mu.Lock()
	defer f.Mu.Unlock()
	d.Findings = f.findingsOf(d.Name)
	return d, true
}

func (f *Daemon) Stats() publish.StatsDocument {
	return publish.StatsDocument{
		Schema: publish.Schema, Node: "cn001", Plane: "kernel", MonoNS: 99, Wakes: 10, Steps: 12, Sent: 4400, Views: 7, Taken: 51, Denied: 2,
		Frames:        map[string]uint64{"beat_taken": 4321, "bad_tag": 2, "stranger": 0},
		MachineFrames: map[string]uint64{"passed": 910, "strange": 3, "closed": 0}, Voluntary: 31, UserUS: 1200, SystemUS: 3400,
	}
}

func (f *Daemon) Version() publish.VersionDocument {
	return publish.VersionDocument{Version: "v0.1.0", Go: "go1.26", Kernel: "6.18.0", Wire: [2]int{1, 1}, Schema: publish.Schema}
}

func (f *Daemon) Events(since uint64) (list []publish.EventDocument) {
	f.Mu.Lock()
	defer f.Mu.Unlock()
	for _, e := range f.History {
		if e.Number > since {
			list = append(list, e)
		}
	}
	return list
}

func (f *Daemon) Do(_ context.Context, o publish.Order) error {
	f.Mu.Lock()
	defer f.Mu.Unlock()
	if f.Refuse != "" {
		return errors.New(f.Refuse)
	}
	f.Requests = append(f.Requests, o)
	if o.Verb == publish.Leave {
		go f.Leave() // A real node also needs a round or two to leave.
	}
	return nil
}

// Maintenance returns the announcement for cn004.
func Maintenance() publish.Expected {
	return publish.Expected{Until: Second(0).Add(2 * time.Hour), Why: "new DIMMs", By: "root@cn001", At: Second(1)}
}

func (f *Daemon) Expected() []publish.ExpectedNodes {
	return []publish.ExpectedNodes{{Nodes: []string{"cn004"}, Expected: Maintenance()}}
}

func (f *Daemon) Expect(_ context.Context, o publish.Expectation) ([]string, error) {
	f.Mu.Lock()
	defer f.Mu.Unlock()
	if f.Refuse != "" {
		return nil, errors.New(f.Refuse)
	}
	if o.UntilBack {
		return []string{fmt.Sprintf("%v down until back, %q", o.Nodes, o.Why)}, nil
	}
	if o.Outage {
		return []string{fmt.Sprintf("%v have an outage for %v, %q", o.Nodes, o.For, o.Why)}, nil
	}
	return []string{fmt.Sprintf("%v down for %v, %q, forced: %v", o.Nodes, o.For, o.Why, o.Force)}, nil
}

func (f *Daemon) Leave() {
	f.Mu.Lock()
	f.Left = true
	f.Doc.MonoNS++ // Watchers are notified only if the document changes.
	f.Mu.Unlock()
	f.Raise()
}

// Virtual returns a running virtual cluster with one failed VM, and a stopped virtual cluster.
func (f *Daemon) Virtual(context.Context) (publish.VirtualDocument, error) {
	spec := func(name string, count int) publish.VirtualSpec {
		return publish.VirtualSpec{Name: name, Count: count, Kernel: "/images/vmlinuz", CPUs: 2, Memory: 2 << 30}
	}
	since := time.Date(2026, 11, 22, 10, 20, 30, 0, time.UTC)
	machine := func(id int, name, host string, state publish.MachineState, why string) publish.VirtualMachine {
		return publish.VirtualMachine{
			ID: uint64(id), Name: name, Address: fmt.Sprintf("10.78.0.%d/16", id), Host: host, State: state, Since: since, Starts: 1, Why: why,
		}
	}
	return publish.VirtualDocument{Schema: publish.Schema, Hosts: f.Hosts, Clusters: []publish.VirtualCluster{
		{VirtualSpec: spec("mpi", 3), Machines: []publish.VirtualMachine{
			machine(1, "mpi1", "cn001", publish.MachineRuns, ""), machine(2, "mpi2", "cn002", publish.MachineRuns, ""),
			machine(3, "mpi3", "cn002", publish.MachineFailed, "it ended; its last words: \x1b[1mboot\r\nKernel panic - not syncing: no init\r\n"),
		}, Views: []publish.Verdict{{Instance: 1, Epoch: 4, Hash: publish.Hex(7), Valid: true, Nodes: []string{"mpi1", "mpi2"}}}},
		{VirtualSpec: spec("test", 1),
			Machines: []publish.VirtualMachine{{ID: 4, Name: "test1", Address: "10.78.0.4/16", Stopped: true, State: publish.MachineStopped}}},
	}}, nil
}

// Provide returns an error that describes the request, so that tests can see it.
func (f *Daemon) Provide(_ context.Context, o publish.VirtualOrder) error {
	spec := ""
	if o.Spec != nil {
		spec = fmt.Sprintf(" %+v", *o.Spec)
	}
	return fmt.Errorf("requested: %s %q %d%s", o.Kind, o.Names, o.Count, spec)
}

// Console returns a console that prints the VM's name and closes.
func (f *Daemon) Console(_ context.Context, machine string) (io.ReadWriteCloser, error) {
	if machine != "mpi1" {
		return nil, errors.New("there is no such machine")
	}
	here, there := net.Pipe()
	go io.Copy(io.Discard, there)
	go func() {
		fmt.Fprintf(there, "it boots\n\x00%s login:\n", machine)
		there.Close()
	}()
	return here, nil
}

func (*Daemon) Refresh(context.Context) {}

func (*Daemon) Explain(context.Context, uint64) {}

func (f *Daemon) ViewSize() int { return len(f.View().Members) }
