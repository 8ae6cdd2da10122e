package publish

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"net"
	"net/http"
	"net/url"
	"slices"
	"time"

	"rollcall/view"
)

// VirtualMachinesMax is how many machines a virtual cluster may have: those of a group.
const VirtualMachinesMax = 256

// VirtualSpec is what a user says of a virtual cluster.
type VirtualSpec struct {
	Name       string `json:"name"`
	Count      int    `json:"count"`                  // of its machines
	Image      string `json:"image,omitempty"`        // path of the disk that each machine begins with
	Disk       uint64 `json:"disk,omitempty"`         // bytes of each machine's disk, with Image; 0: as many as Image has
	UserData   string `json:"user_data,omitempty"`    // path of what cloud-init in Image is to do
	Kernel     string `json:"kernel,omitempty"`       // path of a kernel to boot directly
	Initrd     string `json:"initrd,omitempty"`       // path, with Kernel
	Append     string `json:"append,omitempty"`       // more of the kernel's command line
	CPUs       int    `json:"cpus"`                   // of each machine
	Memory     uint64 `json:"memory"`                 // bytes of each machine
	MaxPerHost int    `json:"max_per_host,omitempty"` // 0: as many as there is room for
	Hosts      string `json:"hosts,omitempty"`        // hostlist of those that may run its machines; empty: all

	// Wait is for how many seconds a machine waits for a host that is gone, with its disk, before another one starts it
	// anew; -1: until that is ordered.
	Wait int `json:"wait_for_host,omitempty"`
}

// VirtualOrder is an order about virtual clusters.
type VirtualOrder struct {
	Kind  string       `json:"kind"`            // create | apply | scale | start | stop | delete | move | drain | undrain
	Spec  *VirtualSpec `json:"spec,omitempty"`  // with create and apply
	Names string       `json:"names,omitempty"` // with the others: a hostlist of clusters and machines, or of hosts
	To    string       `json:"to,omitempty"`    // with move: the host to which machines go as they run
	Count int          `json:"count,omitempty"` // with scale
}

// VirtualDocument tells of all virtual clusters.
type VirtualDocument struct {
	Schema   int              `json:"schema"`
	Clusters []VirtualCluster `json:"clusters"`           // by name
	Hosts    []VirtualHost    `json:"hosts,omitempty"`    // in the view, by name
	Drained  []string         `json:"drained,omitempty"`  // hosts that are to have no machines, by order
	Outdated bool             `json:"outdated,omitempty"` // this node has no valid view: others may know better
}

// VirtualHost is what a host offers to virtual machines, and has left.
type VirtualHost struct {
	Name       string `json:"name"`
	Machines   int    `json:"machines"` // that it runs, or is to
	Keeps      int    `json:"keeps"`    // that it would take over, for which it keeps room
	CPUs       int    `json:"cpus"`
	Memory     uint64 `json:"memory"` // bytes
	CPUsLeft   int    `json:"cpus_left"`
	MemoryLeft uint64 `json:"memory_left"`
}

// VirtualCluster is one of them, its machines by number.
type VirtualCluster struct {
	VirtualSpec
	Machines []VirtualMachine `json:"machines"`
	Views    []Verdict        `json:"views,omitempty"` // what its machines' own daemons hold, as far as one answered
	Silent   []string         `json:"silent,omitempty"`
}

// VirtualMachine is one machine.
type VirtualMachine struct {
	ID      uint64       `json:"id"` // no other machine ever has it
	Name    string       `json:"name"`
	Address string       `json:"address"`           // with the length of its network's prefix
	Host    string       `json:"host,omitempty"`    // who is to run it; empty: nobody has room
	Disk    string       `json:"disk,omitempty"`    // who ran it last, and has its disk until Host runs it; empty: Host
	Next    string       `json:"next,omitempty"`    // who takes over if Host fails; empty: nobody has room
	Moving  bool         `json:"moving,omitempty"`  // Host hands it to Next as it runs
	Stays   string       `json:"stays,omitempty"`   // why Host could not do that last
	Stopped bool         `json:"stopped"`           // by order, or since hosts gave up on it
	Ordered uint64       `json:"ordered,omitempty"` // another number each time that it is started or stopped by order
	State   MachineState `json:"state"`
	Since   time.Time    `json:"since,omitzero"` // of the state
	Starts  int          `json:"starts,omitempty"`
	Why     string       `json:"why,omitempty"`     // it does not run, or its daemon is silent, with its last words
	Anew    string       `json:"anew,omitempty"`    // why it was last started anew, where it was
	Strange uint64       `json:"strange,omitempty"` // frames dropped, since they came from other addresses; a minute old

	WaitsFor WaitReason `json:"waits_for,omitempty"` // why it waits for the host in Disk instead of starting elsewhere
}

// WaitReason says why a VM without a host does not start from its image on another host.
type WaitReason string

// The reasons.
const (
	WaitGracePeriod WaitReason = "grace_period" // the grace period runs, or it is over and no other host has capacity
	WaitMaintenance WaitReason = "maintenance"  // the host is under announced network maintenance
	WaitHost        WaitReason = "host"         // the virtual cluster has wait_for_host
)

// MachineState is how a machine fares, as its host says.
type MachineState string

// The states.
const (
	MachineWaits    MachineState = "waits"     // for a host, or for its host to start it
	MachineRuns     MachineState = "runs"      // its guest may still boot
	MachinePaused   MachineState = "paused"    // by whoever has a say over its hypervisor
	MachineFailed   MachineState = "failed"    // it ended, or did not start; it is tried again unless it is Stopped
	MachineStopped  MachineState = "stopped"   // by order
	MachineMigrates MachineState = "migrating" // to another host, and runs meanwhile
	MachineUnknown  MachineState = "unknown"   // its host does not say: it may run
)

// HostedDocument is what this host should run, with the keys of the virtual clusters.
type HostedDocument struct {
	Schema   int             `json:"schema"`
	Valid    bool            `json:"valid"`           // the host's lease runs: it should run these and no others
	Stay     *Right          `json:"stay,omitempty"`  // by which it runs them: once that is over, they are cut off
	Right    *Right          `json:"right,omitempty"` // the same, where hosts has others: earlier versions look here
	Clusters []HostedCluster `json:"clusters"`
	Keep     []uint64        `json:"keep,omitempty"` // IDs of machines that it does not run, and whose disks it keeps
	All      *VirtualIDs     `json:"all,omitempty"`  // the VMs that exist on any host

	// Wait lists the IDs of VMs that have no host and last ran here. A guest that still runs stays fenced, and
	// continues if the VM is assigned to this host again.
	Wait []uint64 `json:"wait,omitempty"`
	// ExpireDisks allows the host to delete expired retained disks. It is false during network maintenance.
	ExpireDisks bool `json:"expire_disks,omitempty"`

	// Machines that this host is to take from others as they run, and where the rollcall-vmd of those is called that take
	// its own, by name. Moves: the daemon takes reports of that.
	Coming []HostedCluster   `json:"coming,omitempty"`
	Ways   map[string]string `json:"ways,omitempty"`
	Moves  bool              `json:"moves,omitempty"`
}

// VirtualIDs tells which machines there are.
type VirtualIDs struct {
	Last uint64      `json:"last"` // that any machine ever had
	Are  [][2]uint64 `json:"are"`  // the first and the last of each row without a gap, ascending
}

// Deleted reports whether there was a machine of that ID, and is no more.
func (v *VirtualIDs) Deleted(id uint64) bool {
	return id <= v.Last && !slices.ContainsFunc(v.Are, func(row [2]uint64) bool { return row[0] <= id && id <= row[1] })
}

// HostedCluster is a virtual cluster of which this host runs machines.
type HostedCluster struct {
	VirtualSpec
	Key      string           `json:"key"` // text of a key file
	Machines []VirtualMachine `json:"machines"`
	Here     []string         `json:"here"` // names of those that this host should run
}

// MachineReport is what a host says of a machine that it runs, or should.
type MachineReport struct {
	Frames  map[string]uint64 `json:"frames,omitempty"` // as StatsDocument has those of all machines
	ID      uint64            `json:"id"`
	Ordered uint64            `json:"ordered,omitempty"`  // as in VirtualMachine, when it was started
	GivenUp bool              `json:"given_up,omitempty"` // the host starts it no more
	State   MachineState      `json:"state"`
	Since   time.Time         `json:"since"`
	Starts  int               `json:"starts"`
	Why     string            `json:"why,omitempty"`
	Anew    string            `json:"anew,omitempty"`  // as in VirtualMachine
	Holds   *Verdict          `json:"holds,omitempty"` // the view of the machine's own daemon, where that was asked
	Right   *Right            `json:"right,omitempty"` // by which it runs; only for a daemon that says Stay
	Move    *MachineMove      `json:"move,omitempty"`  // to another host, the last one; only for a daemon that says Moves
}

// MachineMove is what came of a move. As long as it is under way there is none.
type MachineMove struct {
	Ordered uint64    `json:"ordered"` // as in VirtualMachine
	Over    time.Time `json:"over"`
	Why     string    `json:"why,omitempty"` // it stays; empty: the other host has all of it, and this one runs it no more
}

// Right is under which stay in the view a host runs its machines.
type Right struct {
	Incarnation string `json:"incarnation"` // of the host, 16 hex digits
	Generation  uint16 `json:"generation"`  // of its group
}

// Provider is a Source whose cluster provides virtual machines.
type Provider interface {
	// Virtual describes the virtual clusters. It waits a moment for what the machines themselves say.
	Virtual(ctx context.Context) (VirtualDocument, error)
	// Provide carries out an order about them; see Source.Do.
	Provide(ctx context.Context, o VirtualOrder) error
	// Hosted tells what this host should run. Changed tells when that is something else.
	Hosted() (HostedDocument, error)
	// Report takes what the host runs now, all of it.
	Report(machines []MachineReport) error
}

// Bytes that the requests below may have.
const (
	virtualOrderMax  = 64 << 10
	machineReportMax = 16 << 20
)

// provider refuses where the daemon provides no virtual machines.
func (s *Server) provider(w http.ResponseWriter) (Provider, bool) {
	p, ok := s.Source.(Provider)
	if !ok {
		refuse(w, http.StatusNotFound, "this daemon knows of no virtual machines")
	}
	return p, ok
}

func (s *Server) virtual(w http.ResponseWriter, r *http.Request, _ url.Values) {
	p, ok := s.provider(w)
	if !ok {
		return
	}
	d, err := p.Virtual(r.Context())
	if err != nil {
		refuse(w, http.StatusConflict, "%v", err)
		return
	}
	write(w, http.StatusOK, d)
}

func (s *Server) virtualOrder(w http.ResponseWriter, r *http.Request, _ url.Values) {
	peer := peerOf(r.Context())
	if err := s.entitled(peer); err != nil {
		refuse(w, http.StatusForbidden, "virtual clusters: %v", err)
		return
	}
	p, ok := s.provider(w)
	if !ok {
		return
	}
	o, err := strictly[VirtualOrder](http.MaxBytesReader(w, r.Body, virtualOrderMax))
	if err != nil {
		refuse(w, http.StatusBadRequest, "virtual clusters: %v", err)
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), orderTimeout)
	defer cancel()
	if err := p.Provide(ctx, *o); err != nil {
		refuse(w, http.StatusConflict, "%v", err)
		return
	}
	write(w, http.StatusAccepted, map[string]string{"order": o.Kind})
}

// rootOnly refuses whoever must not know the machines' keys, nor speak for the program that runs them.
func (s *Server) rootOnly(w http.ResponseWriter, r *http.Request) (Provider, bool) {
	if peerOf(r.Context()).UID != 0 {
		refuse(w, http.StatusForbidden, "%s is for rollcall-vmd, which runs as root", r.URL.Path)
		return nil, false
	}
	return s.provider(w)
}

// hosted tells what this host should run now, and whenever that is something else.
func (s *Server) hosted(w http.ResponseWriter, r *http.Request, _ url.Values) {
	p, ok := s.rootOnly(w, r)
	if !ok {
		return
	}
	if _, err := p.Hosted(); err != nil {
		refuse(w, http.StatusConflict, "%v", err)
		return
	}
	out := newStream(w, r)
	var last []byte
	for out.read(r.Context()) {
		changed := s.Source.Changed()
		d, err := p.Hosted()
		if err != nil {
			return
		}
		b, err := json.Marshal(d)
		if err != nil || !bytes.Equal(b, last) && !out.line(b) {
			return
		}
		last = b
		select {
		case <-changed:
		case <-r.Context().Done():
			return
		}
	}
}

func (s *Server) report(w http.ResponseWriter, r *http.Request, _ url.Values) {
	p, ok := s.rootOnly(w, r)
	if !ok {
		return
	}
	machines, err := strictly[[]MachineReport](http.MaxBytesReader(w, r.Body, machineReportMax))
	if err != nil {
		refuse(w, http.StatusBadRequest, "report of machines: %v", err)
		return
	}
	if err := p.Report(*machines); err != nil {
		refuse(w, http.StatusConflict, "%v", err)
		return
	}
	write(w, http.StatusAccepted, map[string]string{"order": "report"})
}

// strictly reads one value of JSON and nothing else: a field of a newer version means something.
func strictly[T any](from io.Reader) (*T, error) {
	v := new(T)
	d := json.NewDecoder(from)
	d.DisallowUnknownFields()
	if err := d.Decode(v); err != nil {
		return nil, fmt.Errorf("bad body: %w", err)
	}
	if _, err := d.Token(); !errors.Is(err, io.EOF) {
		return nil, errors.New("bad body: more than one value of JSON")
	}
	return v, nil
}

// Virtual asks for the virtual clusters.
func (c *Client) Virtual(ctx context.Context) (*VirtualDocument, error) {
	return get[VirtualDocument](ctx, c, "virtual")
}

// Provide gives an order about virtual clusters. It needs what Do needs.
func (c *Client) Provide(ctx context.Context, o VirtualOrder) error {
	return c.post(ctx, "virtual-order", o)
}

// Hosted yields what the daemon's host should run, and again whenever that changes. It ends as Watch does.
func (c *Client) Hosted(ctx context.Context) iter.Seq2[*HostedDocument, error] {
	return lines[HostedDocument](ctx, c, func() string { return "virtual-hosted" }, nil)
}

// Report tells the daemon what its host runs, all of it.
func (c *Client) Report(ctx context.Context, machines []MachineReport) error {
	return c.post(ctx, "virtual-report", machines)
}

func (c *Client) post(ctx context.Context, path string, v any) error {
	text, err := json.Marshal(v)
	if err != nil {
		return fmt.Errorf("write what is sent to %q: %w", path, err)
	}
	body, err := c.call(ctx, http.MethodPost, path, text)
	if err != nil {
		return err
	}
	return body.Close()
}

// consoleProtocol is what a connection speaks that has become one to a console: bytes that are printed, and typed.
const consoleProtocol = "rollcall-console"

// Consoles is a Source that leads to the serial consoles of virtual machines.
type Consoles interface {
	// Console connects to that of a machine, on whatever host this runs. What it printed before comes first, as text, and
	// then ConsoleNow. The connection ends with the machine.
	Console(ctx context.Context, machine string) (io.ReadWriteCloser, error)
}

// ConsoleNow is the byte after what a machine printed before somebody connected to its console.
const ConsoleNow = '\x00'

// consoleTime is how long it may take until a machine's host has connected its console.
const consoleTime = 15 * time.Second

func (s *Server) console(w http.ResponseWriter, r *http.Request, query url.Values) {
	peer := peerOf(r.Context())
	if err := s.trusted(peer); err != nil {
		refuse(w, http.StatusForbidden, "console: %v", err)
		return
	}
	consoles, ok := s.Source.(Consoles)
	if !ok {
		refuse(w, http.StatusNotFound, "this daemon knows of no virtual machines")
		return
	}
	name := query.Get("machine")
	switch {
	case name == "" || len(name) > view.NameMax:
		refuse(w, http.StatusBadRequest, "console: machine=%.80q: name a virtual machine", name)
		return
	case r.Header.Get("Upgrade") != consoleProtocol:
		w.Header().Set("Upgrade", consoleProtocol)
		refuse(w, http.StatusUpgradeRequired, "console: only for who speaks %s: rollcall vc console %s does", consoleProtocol, name)
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), consoleTime)
	defer cancel()
	machine, err := consoles.Console(ctx, name)
	if err != nil {
		refuse(w, http.StatusConflict, "console of %s: %v", name, err)
		return
	}
	Relay(w, r, machine)
}

// trusted returns nil when the peer may use consoles, else what to do about it. Who may give orders about machines need
// not be let into them.
func (s *Server) trusted(p Peer) error {
	if s.ConsoleGroup == "" && p.UID != 0 {
		return fmt.Errorf("not permitted for user %d: run it as root, or name a group in the key consoles of [virtual]", p.UID)
	}
	return entitledBy(p, s.ConsoleGroup)
}

// SwitchToConsole has the connection of a request become one to a console.
func SwitchToConsole(w http.ResponseWriter) (net.Conn, error) {
	conn, buffered, err := http.NewResponseController(w).Hijack()
	if err == nil {
		_, err = fmt.Fprintf(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: %s\r\n\r\n", consoleProtocol)
		if err != nil {
			conn.Close()
		}
	}
	if err != nil {
		return nil, fmt.Errorf("switch to a console: %w", err)
	}
	return &switched{conn, buffered.Reader}, nil
}

// switched is a connection of which something may have been read ahead.
type switched struct {
	net.Conn
	ahead *bufio.Reader
}

func (s *switched) Read(b []byte) (int, error) { return s.ahead.Read(b) }

// Relay has whoever asks speak to a machine's console, until either end closes or the server does.
func Relay(w http.ResponseWriter, r *http.Request, machine io.ReadWriteCloser) {
	defer machine.Close()
	user, err := SwitchToConsole(w)
	if err != nil {
		return
	}
	defer user.Close()
	defer context.AfterFunc(r.Context(), func() { user.Close() })()
	go func() {
		_, _ = io.Copy(machine, user)
		machine.Close()
	}()
	_, _ = io.Copy(user, machine)
}

// Console connects to the serial console of a virtual machine; see Consoles. It needs root, or the group that the
// host's configuration names.
func (c *Client) Console(ctx context.Context, machine string) (io.ReadWriteCloser, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://rollcall/v1/virtual-console?machine="+url.QueryEscape(machine), nil)
	if err != nil {
		return nil, fmt.Errorf("ask the daemon for a console: %w", err)
	}
	AskForConsole(r)
	body, err := c.send(r)
	if err != nil {
		return nil, err
	}
	console, ok := body.(io.ReadWriteCloser)
	if !ok {
		body.Close()
		return nil, errors.New("ask the daemon for a console: it did not switch to one")
	}
	return console, nil
}

// AskForConsole has a request ask for a connection to a console.
func AskForConsole(r *http.Request) {
	r.Header.Set("Connection", "Upgrade")
	r.Header.Set("Upgrade", consoleProtocol)
}
