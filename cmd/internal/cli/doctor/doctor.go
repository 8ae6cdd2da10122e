package doctor

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"rollcall/cmd/internal/cli/command"
	"rollcall/cmd/internal/cli/describe"
	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/config/key"
	"rollcall/cmd/internal/host/cpuset"
	"rollcall/cmd/internal/host/disk"
	"rollcall/cmd/internal/host/hostlimits"
	"rollcall/cmd/internal/host/ports"
	"rollcall/cmd/internal/host/softirqd"
	"rollcall/cmd/internal/packaging/version"
	"rollcall/dataplane/kernel"
	"rollcall/dataplane/plane"
	"rollcall/dataplane/wire"
	"rollcall/view/publish"
)

func (a *app) doctorCommand() *cobra.Command {
	path := a.ConfigPath()
	c := &cobra.Command{
		Use:   "doctor",
		Short: "Check whether this host is ready to run the daemon",
		Long: `Check the configuration, the key file, the kernel, privileges, the BPF file system, the network,
the host's limits and the daemon, and suggest a fix for each problem. Run it as root.
It also runs the host checks now, including the site's programs, and lists the cluster's findings
that concern this node, such as a lossy link.

The check "interval" measures the host's stalls for a second, and says which heartbeat interval the
host can sustain. Stalls depend on the load, so run it while typical jobs are running.

The verdict "fail" means that the daemon cannot run, that names or routes keep nodes from joining,
or that a founder's state_dir will not survive a reboot. It makes the exit code 1. The verdict
"note" reports a risk or a slowdown that does not prevent the daemon from running.`,
		Example: "  rollcall doctor\n  rollcall doctor --config ./rollcall.toml -o json",
		Args:    command.Exactly(0),
		PreRunE: a.NoNodeset,
		RunE: func(c *cobra.Command, _ []string) error {
			var found []Result
			conf, err := command.Interruptible(c.Context(), func() (conf *config.Config, _ error) {
				conf, found = checkConfig(path)
				return conf, nil
			})
			if err != nil {
				return err
			}
			found = append(found, a.checkKernel(conf)...)
			found = append(found, checkCapabilities()...)
			found = append(found, checkUnits(unitDirs)...)
			found = append(found, checkClock(os.DirFS("/"))...)
			if conf != nil {
				found = append(found, checkPersistence(conf)...)
				found = append(found, checkHost(conf)...)
				found = append(found, a.checkPartsOnHost(conf)...)
				found = append(found, a.checkNetwork(c.Context(), conf, a.DaemonSocket(c.Flags().Changed("socket"), conf))...)
				found = append(found, checkLimits(conf, hostlimits.Read(conf))...)
				found = append(found, checkCPUs(conf, cpuset.Local)...)
				found = append(found, judgeLoad(conf, softirqd.NewGuard(conf, softirqd.Record).Predict())...)
				found = append(found, checkCPUController(conf, cpuset.Local.Root)...)
				found = append(found, judgeInterval(conf, measureStalls(conf, stallSpan)))
				found = append(found, a.checkHealth(c.Context(), conf)...)
			}
			ctx, cancel := a.WithTimeout(c.Context())
			defer cancel()
			found = append(found, a.checkDaemon(ctx, c.Flags().Changed("socket"), conf)...)
			return a.showFindings(withoutRepeats(found))
		},
	}
	c.Flags().StringVar(&path, "config", path, "the daemon's configuration `FILE`; overrides ROLLCALL_CONFIG")
	command.CompleteFlag(c, "config", command.Files)
	return c
}

func (a *app) showFindings(found []Result) error {
	var failed []string
	var rows [][]string
	for _, f := range found {
		rows = append(rows, []string{f.Verdict, f.Check, f.text()})
		if f.Verdict == verdictFail {
			failed = append(failed, f.Check)
		}
	}
	var err error
	if a.Output == command.OutputJSON {
		err = a.JSON(found)
	} else {
		err = a.Rows([]string{"VERDICT", "CHECK", "WHAT"}, rows)
	}
	if err != nil || len(failed) == 0 {
		return err
	}
	return fmt.Errorf("%s; failed checks: %s", consequenceOf(failed), strings.Join(failed, ", "))
}

// consequenceOf returns the worst consequence of the failed checks.
func consequenceOf(failed []string) string {
	consequence := "this host is not safe as a founder"
	for _, check := range failed {
		switch check {
		case persistenceCheck:
		case namesCheck, routesCheck:
			consequence = "this host cannot communicate with all nodes"
		default:
			return "this host cannot run rollcalld"
		}
	}
	return consequence
}

func checkConfig(path string) (c *config.Config, found []Result) {
	// A daemon with another file may run as any user, so the service's restrictions do not apply.
	if path != config.DefaultPath {
		return checkFiles(path)
	}
	asService(func() { c, found = checkFiles(path) })
	return c, found
}

func checkFiles(path string) (*config.Config, []Result) {
	c, err := config.Load(path, nil)
	if err != nil {
		return nil, []Result{{"config", verdictFail, err.Error(), "the interfaces, pins and key were not checked"}}
	}
	found := []Result{OK("config", c.String())}
	if _, err := key.Load(c.KeyFile); err != nil {
		return c, append(found, Result{"key", verdictFail, err.Error(), ""})
	}
	return c, append(found, OK("key", c.KeyFile))
}

// capability is a Linux capability that the daemon uses. The field without describes the effect of its absence.
type capability struct {
	name    string
	number  int
	without string
}

var capabilities = []capability{
	{"CAP_BPF", unix.CAP_BPF, "only attach = \"socket\" works"},
	{"CAP_PERFMON", unix.CAP_PERFMON, "only attach = \"socket\" works"},
	{"CAP_NET_ADMIN", unix.CAP_NET_ADMIN, "only attach = \"socket\" works"},
	{"CAP_NET_RAW", unix.CAP_NET_RAW, "transport = \"ether\" does not work"},
	{"CAP_SYS_NICE", unix.CAP_SYS_NICE, "the daemon gets no real-time priority and a busy host can starve it"},
	{"CAP_IPC_LOCK", unix.CAP_IPC_LOCK, "the daemon's memory may be swapped out"},
}

func checkCapabilities() []Result {
	var found []Result
	for _, c := range capabilities {
		if !kernel.Capable(c.number) {
			found = append(found, Result{"capabilities", VerdictNote, c.name + " is missing, so " + c.without,
				"run rollcalld as root, or with AmbientCapabilities=" + c.name})
		}
	}
	if found == nil {
		return []Result{OK("capabilities", "all capabilities that the daemon uses are present")}
	}
	return found
}

// checkHost checks the pin directory and the interfaces that the configuration names.
func checkHost(c *config.Config) []Result {
	var found []Result
	remedy := "run: " + kernel.MountCommand(c.PinDir)
	switch on, err := kernel.OnBPFFS(c.PinDir); {
	case c.Attach == plane.AttachSocket:
	case err != nil:
		found = append(found, Result{"bpffs", verdictFail, err.Error(), ""})
	case !on && c.Attach == plane.AttachAuto:
		found = append(found, Result{"bpffs", VerdictNote, c.PinDir + " is not on a BPF file system: " + fallsBack, remedy})
	case !on:
		found = append(found, Result{"bpffs", verdictFail, c.PinDir + " is not on a BPF file system", remedy})
	default:
		found = append(found, OK("bpffs", c.PinDir))
	}
	found = append(found, checkRails(c)...)
	return append(found, checkFabric(c)...)
}

// checkDaemon asks the daemon for its status, or checks whether one could start.
func (a *app) checkDaemon(ctx context.Context, given bool, c *config.Config) []Result {
	s, err := publish.NewClient(a.DaemonSocket(given, c)).Status(ctx)
	var found []Result
	if c != nil && (err != nil || s.Plane == "") {
		found = checkStart(c)
	}
	if err != nil {
		return append(found, Result{"daemon", VerdictNote, err.Error(), ""})
	}
	found = append(append(found, judgeDaemon(s)), checkPacer(s)...)
	if own := version.String(); s.Version != own {
		found = append(found, Result{"version", VerdictNote, fmt.Sprintf("the daemon's version is %s, but this command's is %s", s.Version, own),
			"restart rollcalld; if the versions still differ, check which binary `systemctl cat rollcalld` starts"})
	}
	for _, w := range s.Warnings {
		found = append(found, Result{"daemon", VerdictNote, w, ""})
	}
	return slices.Concat(found, checkDegraded(s), checkUnreached(s))
}

// checkDegraded reports the cluster's findings that concern this node.
func checkDegraded(s *publish.StatusDocument) (found []Result) {
	if s.FindingsUnknown && s.Valid {
		what := describe.FindingsUnknown
		if time.Since(s.Started) <= describe.FindingsWait {
			what = describe.FindingsPending
		}
		found = append(found, Result{"finding", VerdictNote, what, ""})
	}
	for _, f := range s.Findings {
		found = append(found, Result{f.Label(), VerdictNote, f.String(), f.NextCheck})
	}
	return found
}

// checkUnreached reports the daemons that a waiting daemon failed to reach.
func checkUnreached(s *publish.StatusDocument) (found []Result) {
	if s.Awaiting == "" {
		return nil
	}
	for _, line := range describe.Unreached(s.Unreached) {
		found = append(found, Result{"calls", VerdictNote, line[1], ""})
	}
	return found
}

func judgeDaemon(s *publish.StatusDocument) Result {
	switch {
	case s.Awaiting != "" && s.Plane == "":
		return Result{"daemon", verdictFail, "cannot start; waiting: " + s.Awaiting, ""}
	case s.Awaiting != "":
		return Result{"daemon", VerdictNote, s.Role + ", waiting: " + s.Awaiting, ""}
	case !s.Valid:
		return Result{"daemon", VerdictNote, s.Role + ", but its view is not valid", "run rollcall events to see why"}
	}
	return OK("daemon", fmt.Sprintf("%s on %s, pid %d, %s", s.Role, s.Node, s.PID, describe.DataPlane(s)))
}

// checkPacer reports if a daemon thread, instead of the kernel, would send this node's heartbeats when it leads.
func checkPacer(s *publish.StatusDocument) []Result {
	switch p := &s.Pacing; {
	case s.Plane != "kernel":
		return nil // The daemon's own finding already shows the data plane.
	case p.Refused == plane.ByConfiguration:
		return []Result{{"pacer", VerdictNote, describe.Pacer(p), "set pacer = \"auto\" to let the kernel send heartbeats"}}
	case p.Refused != "":
		return []Result{{"pacer", VerdictNote, describe.Pacer(p), "if this node leads, a busy host can delay its heartbeats"}}
	default:
		return []Result{OK("pacer", describe.Pacer(p))}
	}
}

// checkKernel test-loads the BPF programs of the kernel data plane.
func (a *app) checkKernel(c *config.Config) []Result {
	var u unix.Utsname
	if err := unix.Uname(&u); err != nil {
		return []Result{{"kernel", verdictFail, "read the kernel's version: " + err.Error(), ""}}
	}
	attach := plane.AttachAuto
	if c != nil {
		attach = c.Attach
	}
	took, err := kernel.TryFor(attach)
	needed := attach != plane.AttachAuto && attach != plane.AttachSocket
	if errors.Is(err, unix.EPERM) && !kernel.Capable(unix.CAP_BPF) { // The refusal concerns this user, not the daemon.
		needed = false
	}
	found := judgeKernel(unix.ByteSliceToString(u.Release[:]), needed, took, err)
	if err != nil && attach == plane.AttachAuto && kernel.Capable(unix.CAP_BPF) {
		found = append(found, Result{"kernel", VerdictNote, fallsBack, ""})
	}
	if c != nil && (attach == plane.AttachSocket || kernel.Capable(unix.CAP_BPF) || kernel.Capable(unix.CAP_SYS_ADMIN)) {
		found = append(found, a.checkPartsOnDataPlane(c, err == nil && attach != plane.AttachSocket)...)
	}
	if err == nil && attach != plane.AttachSocket && !kernel.HasTimers() {
		found = append(found, Result{"kernel", VerdictNote, watchesSilence, ""})
	}
	if unsafe := publish.CheckSharing(); unsafe != nil && err == nil && attach != plane.AttachSocket {
		found = append(found, Result{"kernel", VerdictNote, unsafe.Error(), ""})
	}
	if err := plane.TryPage(); err != nil {
		found = append(found, Result{"kernel", verdictFail, err.Error(), "both data planes need memfd_create and /proc"})
	}
	return found
}

// fallsBack describes what a daemon with attach = "auto" does if it cannot use the kernel data plane.
const fallsBack = "the daemon will use the socket data plane, so a job at its priority or above can remove this node"

// watchesSilence describes what the daemon does on a kernel without BPF timers.
const watchesSilence = "the kernel answers heartbeats but has no BPF timers, so the daemon will wake up every few intervals to check on the leader"

// judgeKernel turns the result of the test load into findings. needed is true if the daemon cannot run without the
// programs.
func judgeKernel(release string, needed bool, took time.Duration, err error) []Result {
	if err == nil {
		return []Result{OK("kernel", fmt.Sprintf("Linux %s loaded the BPF programs in %v", release, took.Round(time.Millisecond)))}
	}
	verdict := VerdictNote
	if needed {
		verdict = verdictFail
	}
	refused, ok := errors.AsType[*kernel.RefusedError](err)
	if !ok {
		return []Result{{"kernel", verdict, err.Error(), ""}}
	}
	found := []Result{{"kernel", verdict, refused.Reason, refused.Remedy}}
	for _, line := range refused.Log {
		found = append(found, Result{"verifier", VerdictNote, refused.Program + ": " + line, ""})
	}
	return found
}

// unitDirs are the directories in which systemd looks for a unit, in order of precedence.
var unitDirs = []string{"/etc/systemd/system", "/usr/local/lib/systemd/system", "/usr/lib/systemd/system"}

// checkUnits reports if several copies of the daemon's unit exist, because the first one hides the others.
func checkUnits(dirs []string) []Result {
	var units []string
	for _, dir := range dirs {
		path := filepath.Join(dir, "rollcalld.service")
		if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() {
			units = append(units, path)
		}
	}
	if len(units) < 2 {
		return nil
	}
	return []Result{{"unit", VerdictNote, units[0] + " hides " + strings.Join(units[1:], ", "),
		"remove it unless this is intended; if `make install` created it, run `make uninstall`"}}
}

// checkInterface checks a configured interface, and reports how attaching to it would affect it.
func checkInterface(c *config.Config, name string) Result {
	d, err := kernel.InspectDevice(name)
	if err != nil {
		return Result{"interface", verdictFail, err.Error(), "correct interfaces in the configuration"}
	}
	what := fmt.Sprintf("%s: %s, MTU %d", d.Name, d.Driver, d.MTU)
	switch {
	case d.Inner:
		return Result{"interface", VerdictNote, what + ", a bridge for this host's containers or VMs",
			"other hosts have a separate one, often with the same address; use the interface of the network that the nodes share"}
	case !d.Up:
		return Result{"interface", verdictFail, what + ", down", "run: ip link set " + name + " up"}
	case !d.Carrier:
		return Result{"interface", verdictFail, what + ", no carrier", "check its cable and switch port"}
	case !d.Ethernet:
		return checkWithoutEthernet(c, d, what)
	case c.Attach == plane.AttachSocket:
	case d.Door != "":
		what += ", attached: " + d.Door
	case c.Attach != plane.AttachAuto && c.Attach != plane.AttachTC && d.XDP != "":
		return Result{
			"interface", verdictFail, what + ", its XDP hook is taken by " + d.XDP,
			`set attach = "tc", which works next to it, or detach it with ` + d.XDPOff,
		}
	case c.Attach == plane.AttachNative && d.MTU > kernel.NativeMTUMax && d.Fragile:
		return Result{"interface", VerdictNote, what + `, at which many drivers refuse attach = "native"`, `set attach = "tc"`}
	case c.Attach == plane.AttachNative && d.Fragile:
		return Result{"interface", VerdictNote, what + `, attach = "native" may interrupt all its traffic when the daemon first starts`,
			`start the daemon before anything uses the network, or set attach = "tc"`}
	case d.XDP != "":
		return Result{"interface", VerdictNote, what + ", its XDP hook is taken by " + d.XDP, `attach = "tc" works next to it`}
	}
	return OK("interface", what)
}

// checkStart checks the files and ports that the daemon opens when it starts. It applies only while no daemon is
// serving.
func checkStart(c *config.Config) (found []Result) {
	asService(func() { found = append(found, checkState(c)...) })
	found = append(found, checkHeldKey(c)...)
	return append(found, checkPorts(c)...)
}

// asService calls do with the service's file permissions, which are those of root without the capabilities that
// override file modes.
func asService(do func()) {
	const others = 1<<unix.CAP_DAC_OVERRIDE | 1<<unix.CAP_DAC_READ_SEARCH
	runtime.LockOSThread() // Capabilities belong to a thread.
	defer runtime.UnlockOSThread()
	header := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	var has [2]unix.CapUserData // The kernel splits each capability set into a lower and an upper half.
	if os.Geteuid() != 0 || unix.Capget(&header, &has[0]) != nil {
		do()
		return
	}
	less := has
	less[0].Effective &^= others
	if unix.Capset(&header, &less[0]) == nil {
		defer func() { _ = unix.Capset(&header, &has[0]) }()
	}
	do()
}

// checkState checks that the daemon can write to its state directory. Only a founder requires that.
func checkState(c *config.Config) []Result {
	verdict, without := VerdictNote, "this node is not a founder, so it only loses some history when the daemon restarts"
	if c.Founder() {
		verdict, without = verdictFail, "this node is a founder and must store the cluster's record there"
	}
	dir := c.StateDir
	// The service creates the directory.
	for _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist); _, err = os.Stat(dir) {
		dir = filepath.Dir(dir)
	}
	if err := checkWritable(dir); err != nil {
		return []Result{{"state", verdict, fmt.Sprintf("state_dir %s cannot be written: %s: %v", c.StateDir, dir, err), without}}
	}
	var s unix.Statfs_t
	if err := unix.Statfs(dir, &s); err == nil && s.Blocks > 0 && (s.Bfree == 0 || s.Files > 0 && s.Ffree == 0) {
		return []Result{{"state", VerdictNote, fmt.Sprintf("the file system of state_dir %s is full; %s", c.StateDir, without), "free some space"}}
	}
	if err := disk.LeaveRoom(dir); err != nil {
		return []Result{{"state", VerdictNote, "events are not saved: " + err.Error(), ""}}
	}
	return []Result{OK("state", c.StateDir)}
}

// checkWritable returns an error unless the calling thread may create files in a directory. Before Linux 5.8, Faccessat
// only compares the directory's mode, so Access must detect a read-only file system.
func checkWritable(dir string) error {
	if err := unix.Access(dir, unix.W_OK); errors.Is(err, unix.EROFS) {
		return err
	}
	return unix.Faccessat(unix.AT_FDCWD, dir, unix.W_OK|unix.X_OK, unix.AT_EACCESS)
}

// checkHeldKey checks that the key file contains the signing key that a previous daemon left in the kernel.
func checkHeldKey(c *config.Config) []Result {
	ring, err := key.Load(c.KeyFile)
	if err != nil {
		return nil // checkFiles has reported the error.
	}
	frames, err := ring.FrameKeys()
	if err != nil {
		return nil
	}
	held, err := kernel.Inspect(c.PinDir, c.Cluster)
	if err != nil {
		return nil // Nothing is pinned, or this user may not read it.
	}
	if lacks, ok := errors.AsType[*wire.KeySignsError](held.Takes(frames)); ok {
		return []Result{{"key", verdictFail, key.MissingSigningKeyError(c.KeyFile, lacks.ID).Error(), ""}}
	}
	return nil
}

// checkPorts checks that the daemon could listen on its configured addresses.
func checkPorts(c *config.Config) []Result {
	own, err := plane.LocalEndpoints(command.RailOptions(c))
	if missing, ok := errors.AsType[*plane.MissingError](err); ok {
		return []Result{{"address", verdictFail, missing.What, missing.Remedy}}
	}
	if err != nil {
		return []Result{{"address", verdictFail, err.Error(), ""}}
	}
	rpc, first := c.RPC, plane.FirstEndpoint(own).UDP
	if !rpc.Addr().IsValid() {
		rpc = netip.AddrPortFrom(first.Addr(), rpc.Port())
	}
	l, err := ports.Listen(rpc.String(), nil)
	if err == nil {
		l.Close()
		if first.IsValid() {
			var frames net.PacketConn
			if frames, err = (&net.ListenConfig{Control: ports.Share}).ListenPacket(context.Background(), "udp", first.String()); err == nil {
				frames.Close()
			}
		}
	}
	if err == nil {
		return []Result{OK("ports", fmt.Sprintf("%s is free", rpc))}
	}
	remedy := fmt.Sprintf("find the process with `ss -lntup 'sport = :%d'` and stop it, or configure another port", rpc.Port())
	if errors.Is(err, unix.EADDRNOTAVAIL) {
		remedy = fmt.Sprintf("if all nodes share this file, omit the address: rpc = \":%d\"", rpc.Port())
	}
	return []Result{{"ports", verdictFail, err.Error(), remedy}}
}
