package publish

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"net/http"
	"net/url"
	"path/filepath"
	"slices"
	"time"
)

// VirtualMachinesMax is the maximum number of VMs in a virtual cluster. It equals the maximum size of a group.
const VirtualMachinesMax = 256

// VirtualSSHKeysMax limits VirtualSpec.SSHKeys, in bytes.
const VirtualSSHKeysMax = 8 << 10

// VirtualSpec is the user's definition of a virtual cluster, which is a set of identical VMs.
type VirtualSpec struct {
	Name  string `json:"name"`
	Count int    `json:"count"`           // the number of VMs
	Image string `json:"image,omitempty"` // the path of the disk image from which each VM starts
	// the size of each VM's disk in bytes; 0 uses the size of Image
	Disk       uint64 `json:"disk,omitempty"`
	UserData   string `json:"user_data,omitempty"`    // the path of the user data for cloud-init in Image
	Kernel     string `json:"kernel,omitempty"`       // the path of a kernel to boot directly
	Initrd     string `json:"initrd,omitempty"`       // the path of the initial RAM disk for Kernel
	Append     string `json:"append,omitempty"`       // additional arguments for the kernel command line
	CPUs       int    `json:"cpus"`                   // the number of CPUs per VM
	Memory     uint64 `json:"memory"`                 // the memory per VM in bytes
	MaxPerHost int    `json:"max_per_host,omitempty"` // the limit of VMs per host; 0 means no limit
	Hosts      string `json:"hosts,omitempty"`        // a hostlist of the allowed hosts; empty allows all

	// Wait is the number of seconds for which a VM waits for its failed host, before another host starts it. A positive
	// value marks VMs with local disks as disposable, because they then restart from their image. With 0, such VMs wait
	// until an operator intervenes, and others wait for the grace period. With -1, all VMs wait for an operator.
	Wait int `json:"wait_for_host,omitempty"`

	// SSHKeys holds lines of an authorized_keys file. cloud-init gives them to the default user of each new disk.
	SSHKeys string `json:"ssh_keys,omitempty"`
}

// ImagePath returns a path of a VirtualSpec in the form in which the cluster stores it. images is the directory to
// which a relative path refers.
func ImagePath(images, path string) string {
	switch {
	case path == "":
		return ""
	case filepath.IsAbs(path):
		return filepath.Clean(path)
	}
	return filepath.Join(images, path)
}

// VirtualOrder is an operator command for virtual clusters.
type VirtualOrder struct {
	// Kind is create, apply, scale, start, stop, delete, move, cancel, drain, undrain, abandon, accept, dismiss or recover.
	// cancel ends live migrations. abandon starts waiting VMs without their data, and accept starts them with an older
	// disk. dismiss clears VirtualMachine.LostData, and recover gets forgotten VMs back from their hosts.
	Kind string `json:"kind"`
	// Spec is the definition for create and apply.
	Spec *VirtualSpec `json:"spec,omitempty"`
	// Names is the target of all other kinds. It is a hostlist of virtual clusters and VMs, or of hosts for drain and
	// undrain. For recover, an empty list means all forgotten VMs.
	Names string `json:"names,omitempty"`
	// To is the host to which move live-migrates the VMs. If it is empty, the daemon chooses the hosts. For recover, it is
	// the host that wins among equal claims.
	To string `json:"to,omitempty"`
	// Count is the new number of VMs for scale. For stop, it is the number of seconds that the guests get to shut down.
	// For apply, a Count other than 0 makes the command fail unless the cluster has that many VMs beforehand.
	Count int `json:"count,omitempty"`
	// Partial lets recover proceed although some hosts do not answer.
	Partial bool `json:"partial,omitempty"`
	// DryRun only checks the command.
	DryRun bool `json:"dry_run,omitempty"`
}

// VirtualDocument describes all virtual clusters.
type VirtualDocument struct {
	Schema   int              `json:"schema"`
	Clusters []VirtualCluster `json:"clusters"`           // the virtual clusters, sorted by name
	Hosts    []VirtualHost    `json:"hosts,omitempty"`    // the VM hosts in the view, sorted by name
	Drained  []string         `json:"drained,omitempty"`  // the hosts that an operator has drained
	Outdated bool             `json:"outdated,omitempty"` // true if the local node has no valid view

	Images      string `json:"images,omitempty"`       // the directory to which the relative paths of a VirtualSpec refer
	SharedDisks bool   `json:"shared_disks,omitempty"` // true if new disks are on shared storage
	// GracePeriod is the number of seconds for which every VM waits for its failed host.
	GracePeriod float64 `json:"grace_period,omitempty"`
}

// VirtualHost describes the total and the free capacity that a host offers to VMs.
type VirtualHost struct {
	Name       string `json:"name"`
	Machines   int    `json:"machines"` // the number of VMs assigned to the host
	Keeps      int    `json:"keeps"`    // the number of VMs for which it reserves capacity as the standby host
	CPUs       int    `json:"cpus"`
	Memory     uint64 `json:"memory"` // the total memory in bytes
	CPUsLeft   int    `json:"cpus_left"`
	MemoryLeft uint64 `json:"memory_left"`
	Drained    bool   `json:"drained,omitempty"` // true if an operator has drained the host
}

// VirtualCluster describes one virtual cluster. Machines is sorted by VM number.
type VirtualCluster struct {
	VirtualSpec
	Machines []VirtualMachine `json:"machines"`
	Views    []Verdict        `json:"views,omitempty"` // the views of the daemons inside the VMs that responded
	Silent   []string         `json:"silent,omitempty"`
}

// VirtualMachine describes one VM.
type VirtualMachine struct {
	// ID identifies the VM. Only a cluster that has lost its newest VM table reuses an ID. See also Identity.
	ID   uint64 `json:"id"`
	Name string `json:"name"`
	// Address is the VM's IP address with its prefix length.
	Address string `json:"address"`
	// Host is the host to which the VM is assigned. It is empty if the VM has none, for example because no host has
	// capacity.
	Host string `json:"host,omitempty"`
	// Disk is the host that last ran the VM and keeps its disk until Host runs it. It is empty if the disk is on Host.
	Disk string `json:"disk,omitempty"`
	// Next is the standby host, which takes over if Host fails. It is empty if there is none.
	Next string `json:"next,omitempty"`
	// Moving is true while Host is live-migrating the VM to Next.
	Moving bool `json:"moving,omitempty"`
	// Stays explains why the last live migration failed.
	Stays string `json:"stays,omitempty"`
	// Stopped is true if an operator stopped the VM, or if its hosts gave up restarting it.
	Stopped bool `json:"stopped"`
	// Ordered changes whenever a command starts or stops the VM.
	Ordered uint64       `json:"ordered,omitempty"`
	State   MachineState `json:"state"`
	// Since is when the VM entered State.
	Since  time.Time `json:"since,omitzero"`
	Starts int       `json:"starts,omitempty"`
	// Why explains why the VM is not running or its daemon does not respond. It never includes console output.
	Why string `json:"why,omitempty"`
	// Anew is the reason for the VM's last restart, if it was restarted.
	Anew string `json:"anew,omitempty"`
	// Strange counts the frames that were dropped because of a spoofed source address. It can be up to a minute out of
	// date.
	Strange uint64 `json:"strange,omitempty"`

	WaitsFor WaitReason `json:"waits_for,omitempty"` // why it waits for the host in Disk instead of starting elsewhere

	Migration *Migration `json:"migration,omitempty"` // the current or the latest live migration, if its host reports one

	Identity   VirtualIdentity `json:"identity,omitempty"`    // together with ID, it is never reused
	NewestDisk *VirtualDisk    `json:"newest_disk,omitempty"` // the disk with which the VM ran last, if it has had one
	// LostData is true if the VM has started from its image although it had a disk, until an operator has restored,
	// deleted or dismissed that disk.
	LostData bool `json:"lost_data,omitempty"`
	// ReplaceDisk is true if an operator has allowed Host to replace an unusable disk with a new one.
	ReplaceDisk bool `json:"replace_disk,omitempty"`
	// AcceptDisk is true if an operator has allowed Host to start the VM with a disk that may be outdated.
	AcceptDisk bool `json:"accept_disk,omitempty"`
	// Tied is true if the VM starts on another host only at an operator's request. Its traffic then passes even while its
	// host has no lease.
	Tied bool `json:"tied,omitempty"`
	// Offline explains why the running VM is not connected to its host's bridge.
	Offline string `json:"offline,omitempty"`
}

// WaitReason says why a VM without a host does not start on another host.
type WaitReason string

// The reasons.
const (
	WaitGracePeriod WaitReason = "grace_period" // the time to wait runs, or it is over and no other host has capacity
	WaitMaintenance WaitReason = "maintenance"  // the host is under announced network maintenance
	WaitHost        WaitReason = "host"         // the VM waits without a limit for a host that is out of the view
	WaitBoot        WaitReason = "boot"         // the host has time to return after the cluster was away
	WaitStopped     WaitReason = "stopped"      // only release 0.8 reports this, for some of the cases of WaitHost
	WaitUnavailable WaitReason = "unavailable"  // the host is in the view, but cannot run the VM
)

// MachineState is the state of a VM as its host reports it.
type MachineState string

// These are the values of MachineState.
const (
	MachineWaits  MachineState = "waits"  // The VM has no host, or its host has not started it yet.
	MachineRuns   MachineState = "runs"   // The VM is running, but may still be booting.
	MachinePaused MachineState = "paused" // The VM was paused through its hypervisor.
	// The VM exited or did not start. It is retried unless Stopped is set.
	MachineFailed   MachineState = "failed"
	MachineStopped  MachineState = "stopped"   // An operator stopped the VM.
	MachineMigrates MachineState = "migrating" // The VM is running and is being migrated to another host.
	MachineUnknown  MachineState = "unknown"   // The VM's host does not respond, so the VM may be running.
)

// HostedDocument is the desired state of this host, which the daemon sends to rollcall-vmd. It contains the secret keys
// of the virtual clusters.
type HostedDocument struct {
	Schema int `json:"schema"`
	// Valid is true if the host holds a lease. The host should then run exactly the listed VMs.
	Valid bool `json:"valid"`
	// Stay is the fencing token under which the host runs the VMs. They are cut off from the network when it becomes
	// invalid.
	Stay *Right `json:"stay,omitempty"`
	// Right equals Stay, but is set only if the cluster has other VM hosts.
	Right    *Right          `json:"right,omitempty"`
	Clusters []HostedCluster `json:"clusters"`
	// Keep lists the IDs of VMs that this host does not run, but whose disks it must keep.
	Keep []uint64    `json:"keep,omitempty"`
	All  *VirtualIDs `json:"all,omitempty"` // the VMs that exist on any host

	// Wait lists the IDs of VMs that have no host and last ran here. A guest that still runs stays fenced, and
	// continues if the VM is assigned to this host again.
	Wait []uint64 `json:"wait,omitempty"`
	// ExpireDisks allows the host to delete expired retained disks. It is false during network maintenance.
	ExpireDisks bool `json:"expire_disks,omitempty"`

	// Coming lists the VMs that are being live-migrated to this host.
	Coming []HostedCluster `json:"coming,omitempty"`
	// Ways maps the name of each destination host of an outgoing migration to the address of its rollcall-vmd.
	Ways map[string]string `json:"ways,omitempty"`
	// Destinations is like Ways, but lists the addresses on all rails. Ways has only the first.
	Destinations map[string][]string `json:"destinations,omitempty"`
	// Listen lists the addresses at which this host must accept live migrations. It is set if Valid is true.
	Listen []string `json:"listen,omitempty"`
	// Moves is true if the daemon accepts MachineReport.Move.
	Moves bool `json:"moves,omitempty"`
	// Handovers is true if the daemon accepts MachineReport.Migration and MachineReport.Handover.
	Handovers bool `json:"handovers,omitempty"`

	// Storage is true if the daemon accepts a StorageReport and MachineReport.NeedsStorage.
	Storage bool `json:"storage,omitempty"`

	// Records describes the VMs of all hosts. It is nil if the daemon has no view, or does not accept the fields Disk,
	// HostFault and Offline of MachineReport.
	Records VirtualRecords `json:"records,omitzero"`
	// Descriptions lists what this host must store about its VMs. It is nil if the daemon does not accept
	// MachineReport.Description.
	Descriptions []VirtualDescription `json:"descriptions,omitzero"`
	// ReturnTime is how long hosts get to come back after the cluster was away. It is 0 if the daemon does not say.
	ReturnTime time.Duration `json:"return_time_ns,omitempty"`
}

// VirtualIDs is the set of the IDs of all existing VMs.
type VirtualIDs struct {
	Last uint64      `json:"last"` // the highest ID ever assigned
	Are  [][2]uint64 `json:"are"`  // the existing IDs as inclusive ranges, in ascending order
}

// Deleted reports whether a VM with this ID once existed and has been deleted.
func (v *VirtualIDs) Deleted(id uint64) bool {
	return id <= v.Last && !slices.ContainsFunc(v.Are, func(row [2]uint64) bool { return row[0] <= id && id <= row[1] })
}

// HostedCluster is a virtual cluster that has VMs on this host.
type HostedCluster struct {
	VirtualSpec
	Key      string           `json:"key"` // the contents of the virtual cluster's key file
	Machines []VirtualMachine `json:"machines"`
	Here     []string         `json:"here"` // the names of the VMs that this host should run
	// Unavailable lists the previous hosts of these VMs that have reported that they cannot start VMs with disks.
	Unavailable []string `json:"unavailable,omitempty"`
}

// MachineReport is the status that rollcall-vmd reports for one VM that is assigned to its host.
type MachineReport struct {
	Frames  map[string]uint64 `json:"frames,omitempty"` // this VM's share of StatsDocument.MachineFrames
	ID      uint64            `json:"id"`
	Ordered uint64            `json:"ordered,omitempty"`  // VirtualMachine.Ordered when the VM was started
	GivenUp bool              `json:"given_up,omitempty"` // whether the host has stopped retrying the VM
	State   MachineState      `json:"state"`
	Since   time.Time         `json:"since"`
	Starts  int               `json:"starts"`
	Why     string            `json:"why,omitempty"`
	Anew    string            `json:"anew,omitempty"`  // see VirtualMachine.Anew
	Holds   *Verdict          `json:"holds,omitempty"` // the view of the daemon inside the VM, if it was queried
	// whether the VM waits because this host cannot use the shared storage; sent only if HostedDocument.Storage is set
	NeedsStorage bool `json:"needs_storage,omitempty"`
	// the VM's fencing token; sent only if HostedDocument.Stay is set
	Right *Right `json:"right,omitempty"`
	// the last migration; sent only if HostedDocument.Moves is set
	Move *MachineMove `json:"move,omitempty"`
	// the progress or the outcome of the latest migration; sent only if HostedDocument.Handovers is set
	Migration *Migration `json:"migration,omitempty"`
	// the destination's report at the end of a migration; sent only if HostedDocument.Handovers is set
	Handover *Handover `json:"handover,omitempty"`

	// The remaining fields are sent only if HostedDocument.Records is not nil.

	// Disk describes a disk of the VM on this host. A report with an empty State says nothing else about the VM.
	Disk      *MachineDisk `json:"disk,omitempty"`
	HostFault bool         `json:"host_fault,omitempty"` // whether the latest start failed through a fault of the host
	Offline   string       `json:"offline,omitempty"`    // see VirtualMachine.Offline

	// Description is what the host has stored about the VM. A report with this field says nothing else. It is sent only
	// if HostedDocument.Descriptions is not nil.
	Description *VirtualDescription `json:"description,omitempty"`
}

// MachineMove is the result of a finished live migration. Over is the time at which it ended.
type MachineMove struct {
	Ordered uint64    `json:"ordered"` // see VirtualMachine.Ordered
	Over    time.Time `json:"over"`
	// Why explains why the migration failed. If it is empty, the destination has the complete VM and this host no
	// longer runs it.
	Why string `json:"why,omitempty"`
}

// Right is a fencing token. It identifies one uninterrupted membership of a host, and becomes invalid when the host is
// removed or its group is re-formed.
type Right struct {
	Incarnation string `json:"incarnation"` // the host's incarnation, as 16 hex digits
	Generation  uint16 `json:"generation"`  // the generation of the host's group
}

// Virtual returns the virtual clusters.
func (c *Client) Virtual(ctx context.Context) (*VirtualDocument, error) {
	return get[VirtualDocument](ctx, c, "virtual")
}

// Provide sends an operator command for virtual clusters. It needs the same permission as Do.
func (c *Client) Provide(ctx context.Context, o VirtualOrder) error {
	return c.post(ctx, "virtual-order", o)
}

// Hosted yields the desired state of the daemon's host, and yields it again after each change. It requires root, and
// ends in the same way as Watch.
func (c *Client) Hosted(ctx context.Context) iter.Seq2[*HostedDocument, error] {
	return streamLines[HostedDocument](ctx, c, func() string { return "virtual-hosted" }, nil)
}

// Report sends the status of all VMs on this host to the daemon. It requires root.
func (c *Client) Report(ctx context.Context, machines []MachineReport) error {
	return c.post(ctx, "virtual-report", machines)
}

func (c *Client) post(ctx context.Context, path string, v any) error {
	text, err := json.Marshal(v)
	if err != nil {
		return fmt.Errorf("encode the request for %q: %w", path, err)
	}
	body, err := c.call(ctx, http.MethodPost, path, text)
	if err != nil {
		return err
	}
	return body.Close()
}

// consoleProtocol is the HTTP Upgrade token for a console connection, which carries raw bytes in both directions.
const consoleProtocol = "rollcall-console"

// ConsoleNow is the byte that separates a console's earlier output from its live output.
const ConsoleNow = '\x00'

// Console connects to the serial console of the named VM on whichever host runs it. The connection first delivers the
// earlier console output as text, then the byte ConsoleNow, and then live output. It closes when the VM exits. The
// caller must be root or a member of the console group in the host's configuration.
func (c *Client) Console(ctx context.Context, machine string) (io.ReadWriteCloser, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://rollcall/v1/virtual-console?machine="+url.QueryEscape(machine), nil)
	if err != nil {
		return nil, fmt.Errorf("create the console request: %w", err)
	}
	AskForConsole(r)
	body, err := c.send(r)
	if err != nil {
		return nil, err
	}
	console, ok := body.(io.ReadWriteCloser)
	if !ok {
		body.Close()
		return nil, errors.New("open a console: the daemon did not upgrade the connection")
	}
	return console, nil
}

// AskForConsole sets the headers that request an upgrade to the console protocol.
func AskForConsole(r *http.Request) {
	r.Header.Set("Connection", "Upgrade")
	r.Header.Set("Upgrade", consoleProtocol)
}
