package cli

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

// The verdicts of a check.
const (
	verdictOK   = "ok"
	verdictNote = "note" // The daemon can run, but there is a risk or a slowdown.
	verdictFail = "fail"
)

// finding is the result of one check. Remedy says how to fix the problem.
type finding struct {
	Check   string `json:"check"`
	Verdict string `json:"verdict"` // Verdict is ok, note or fail.
	What    string `json:"what"`
	Remedy  string `json:"remedy,omitempty"`
}

func okFinding(check, what string) finding { return finding{check, verdictOK, what, ""} }

// text returns the problem together with its remedy, as a daemon's warning would state them.
func (f *finding) text() string {
	if f.Remedy == "" {
		return f.What
	}
	return f.What + "; " + f.Remedy
}

// withoutRepeats omits the daemon's warnings that another check has reported too.
func withoutRepeats(found []finding) (distinct []finding) {
	for _, f := range found {
		if f.Check != "daemon" || !slices.ContainsFunc(distinct, func(earlier finding) bool { return earlier.text() == f.text() }) {
			distinct = append(distinct, f)
		}
	}
	return distinct
}

func (a *app) doctorCommand() *cobra.Command {
	path := a.configPath()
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
		Args:    exactly(0),
		PreRunE: a.noNodeset,
		RunE: func(c *cobra.Command, _ []string) error {
			var found []finding
			conf, err := interruptible(c.Context(), func() (conf *config.Config, _ error) {
				conf, found = checkConfig(path)
				return conf, nil
			})
			if err != nil {
				return err
			}
			found = append(found, checkKernel(conf)...)
			found = append(found, checkCapabilities()...)
			found = append(found, checkUnits(unitDirs)...)
			found = append(found, checkClock(os.DirFS("/"))...)
			if conf != nil {
				found = append(found, checkPersistence(conf)...)
				found = append(found, checkHost(conf)...)
				found = append(found, a.checkNetwork(c.Context(), conf, a.daemonSocket(c.Flags().Changed("socket"), conf))...)
				found = append(found, checkLimits(conf, hostlimits.Read(conf))...)
				found = append(found, checkCPUs(conf, cpuset.Local)...)
				found = append(found, judgeLoad(conf, softirqd.NewGuard(conf, softirqd.Record).Predict())...)
				found = append(found, checkCPUController(conf, cpuset.Local.Root)...)
				found = append(found, judgeInterval(conf, measureStalls(conf, stallSpan)))
				found = append(found, runHostChecks(c.Context(), conf)...)
			}
			ctx, cancel := a.withTimeout(c.Context())
			defer cancel()
			found = append(found, a.checkDaemon(ctx, c.Flags().Changed("socket"), conf)...)
			return a.showFindings(withoutRepeats(found))
		},
	}
	c.Flags().StringVar(&path, "config", path, "the daemon's configuration `FILE`; overrides ROLLCALL_CONFIG")
	completeFlag(c, "config", files)
	return c
}

func (a *app) showFindings(found []finding) error {
	var failed []string
	var rows [][]string
	for _, f := range found {
		rows = append(rows, []string{f.Verdict, f.Check, f.text()})
		if f.Verdict == verdictFail {
			failed = append(failed, f.Check)
		}
	}
	var err error
	if a.output == outputJSON {
		err = a.json(found)
	} else {
		err = a.rows([]string{"VERDICT", "CHECK", "WHAT"}, rows)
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

func checkConfig(path string) (c *config.Config, found []finding) {
	// A daemon with another file may run as any user, so the service's restrictions do not apply.
	if path != config.DefaultPath {
		return checkFiles(path)
	}
	asService(func() { c, found = checkFiles(path) })
	return c, found
}

func checkFiles(path string) (*config.Config, []finding) {
	c, err := config.Load(path, nil)
	if err != nil {
		return nil, []finding{{"config", verdictFail, err.Error(), "the interfaces, pins and key were not checked"}}
	}
	found := []finding{okFinding("config", c.String())}
	if _, err := key.Load(c.KeyFile); err != nil {
		return c, append(found, finding{"key", verdictFail, err.Error(), ""})
	}
	return c, append(found, okFinding("key", c.KeyFile))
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

func checkCapabilities() []finding {
	var found []finding
	for _, c := range capabilities {
		if !kernel.Capable(c.number) {
			found = append(found, finding{"capabilities", verdictNote, c.name + " is missing, so " + c.without,
				"run rollcalld as root, or with AmbientCapabilities=" + c.name})
		}
	}
	if found == nil {
		return []finding{okFinding("capabilities", "all capabilities that the daemon uses are present")}
	}
	return found
}

// checkHost checks the pin directory, the interfaces and the VM settings that the configuration names.
func checkHost(c *config.Config) []finding {
	var found []finding
	remedy := "run: " + kernel.MountCommand(c.PinDir)
	switch on, err := kernel.OnBPFFS(c.PinDir); {
	case c.Attach == plane.AttachSocket:
	case err != nil:
		found = append(found, finding{"bpffs", verdictFail, err.Error(), ""})
	case !on && c.Attach == plane.AttachAuto:
		found = append(found, finding{"bpffs", verdictNote, c.PinDir + " is not on a BPF file system: " + fallsBack, remedy})
	case !on:
		found = append(found, finding{"bpffs", verdictFail, c.PinDir + " is not on a BPF file system", remedy})
	default:
		found = append(found, okFinding("bpffs", c.PinDir))
	}
	found = append(found, checkRails(c)...)
	found = append(found, checkFabric(c)...)
	return append(found, checkVMHost(c)...)
}

// daemonSocket returns the socket that the configuration names, unless the user has given one. c may be nil.
func (a *app) daemonSocket(given bool, c *config.Config) string {
	if !given && a.getenv("ROLLCALL_SOCKET") == "" && c != nil {
		return c.Socket
	}
	return a.socket
}

// checkDaemon asks the daemon for its status, or checks whether one could start.
func (a *app) checkDaemon(ctx context.Context, given bool, c *config.Config) []finding {
	s, err := publish.NewClient(a.daemonSocket(given, c)).Status(ctx)
	var found []finding
	if c != nil && (err != nil || s.Plane == "") {
		found = checkStart(c)
	}
	if err != nil {
		return append(found, finding{"daemon", verdictNote, err.Error(), ""})
	}
	found = append(append(found, judgeDaemon(s)), checkPacer(s)...)
	if own := version.String(); s.Version != own {
		found = append(found, finding{"version", verdictNote, fmt.Sprintf("the daemon's version is %s, but this command's is %s", s.Version, own),
			"restart rollcalld; if the versions still differ, check which binary `systemctl cat rollcalld` starts"})
	}
	for _, w := range s.Warnings {
		found = append(found, finding{"daemon", verdictNote, w, ""})
	}
	return slices.Concat(found, checkDegraded(s), checkUnreached(s))
}

// checkDegraded reports the cluster's findings that concern this node.
func checkDegraded(s *publish.StatusDocument) (found []finding) {
	if s.FindingsUnknown && s.Valid {
		what := findingsUnknown
		if time.Since(s.Started) <= findingsWait {
			what = findingsPending
		}
		found = append(found, finding{"finding", verdictNote, what, ""})
	}
	for _, f := range s.Findings {
		found = append(found, finding{f.Label(), verdictNote, f.String(), f.NextCheck})
	}
	return found
}

// checkUnreached reports the daemons that a waiting daemon failed to reach.
func checkUnreached(s *publish.StatusDocument) (found []finding) {
	if s.Awaiting == "" {
		return nil
	}
	for _, line := range describeUnreached(s.Unreached) {
		found = append(found, finding{"calls", verdictNote, line[1], ""})
	}
	return found
}

func judgeDaemon(s *publish.StatusDocument) finding {
	switch {
	case s.Awaiting != "" && s.Plane == "":
		return finding{"daemon", verdictFail, "cannot start; waiting: " + s.Awaiting, ""}
	case s.Awaiting != "":
		return finding{"daemon", verdictNote, s.Role + ", waiting: " + s.Awaiting, ""}
	case !s.Valid:
		return finding{"daemon", verdictNote, s.Role + ", but its view is not valid", "run rollcall events to see why"}
	}
	return okFinding("daemon", fmt.Sprintf("%s on %s, pid %d, %s", s.Role, s.Node, s.PID, describeDataPlane(s)))
}

// checkPacer reports if a daemon thread, instead of the kernel, would send this node's heartbeats when it leads.
func checkPacer(s *publish.StatusDocument) []finding {
	switch p := &s.Pacing; {
	case s.Plane != "kernel":
		return nil // The daemon's own finding already shows the data plane.
	case p.Refused == plane.ByConfiguration:
		return []finding{{"pacer", verdictNote, describePacer(p), "set pacer = \"auto\" to let the kernel send heartbeats"}}
	case p.Refused != "":
		return []finding{{"pacer", verdictNote, describePacer(p), "if this node leads, a busy host can delay its heartbeats"}}
	default:
		return []finding{okFinding("pacer", describePacer(p))}
	}
}

// checkKernel test-loads the BPF programs of the kernel data plane.
func checkKernel(c *config.Config) []finding {
	var u unix.Utsname
	if err := unix.Uname(&u); err != nil {
		return []finding{{"kernel", verdictFail, "read the kernel's version: " + err.Error(), ""}}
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
		found = append(found, finding{"kernel", verdictNote, fallsBack, ""})
	}
	if c != nil && (attach == plane.AttachSocket || kernel.Capable(unix.CAP_BPF) || kernel.Capable(unix.CAP_SYS_ADMIN)) {
		found = append(found, checkFence(c, err == nil && attach != plane.AttachSocket)...)
	}
	if err == nil && attach != plane.AttachSocket && !kernel.HasTimers() {
		found = append(found, finding{"kernel", verdictNote, watchesSilence, ""})
	}
	if unsafe := publish.CheckSharing(); unsafe != nil && err == nil && attach != plane.AttachSocket {
		found = append(found, finding{"kernel", verdictNote, unsafe.Error(), ""})
	}
	if err := plane.TryPage(); err != nil {
		found = append(found, finding{"kernel", verdictFail, err.Error(), "both data planes need memfd_create and /proc"})
	}
	return found
}

// fallsBack describes what a daemon with attach = "auto" does if it cannot use the kernel data plane.
const fallsBack = "the daemon will use the socket data plane, so a job at its priority or above can remove this node"

// watchesSilence describes what the daemon does on a kernel without BPF timers.
const watchesSilence = "the kernel answers heartbeats but has no BPF timers, so the daemon will wake up every few intervals to check on the leader"

// judgeKernel turns the result of the test load into findings. needed is true if the daemon cannot run without the
// programs.
func judgeKernel(release string, needed bool, took time.Duration, err error) []finding {
	if err == nil {
		return []finding{okFinding("kernel", fmt.Sprintf("Linux %s loaded the BPF programs in %v", release, took.Round(time.Millisecond)))}
	}
	verdict := verdictNote
	if needed {
		verdict = verdictFail
	}
	refused := (*kernel.RefusedError)(nil)
	if !errors.As(err, &refused) {
		return []finding{{"kernel", verdict, err.Error(), ""}}
	}
	found := []finding{{"kernel", verdict, refused.Reason, refused.Remedy}}
	for _, line := range refused.Log {
		found = append(found, finding{"verifier", verdictNote, refused.Program + ": " + line, ""})
	}
	return found
}

// unitDirs are the directories in which systemd looks for a unit, in order of precedence.
var unitDirs = []string{"/etc/systemd/system", "/usr/local/lib/systemd/system", "/usr/lib/systemd/system"}

// checkUnits reports if several copies of the daemon's unit exist, because the first one hides the others.
func checkUnits(dirs []string) []finding {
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
	return []finding{{"unit", verdictNote, units[0] + " hides " + strings.Join(units[1:], ", "),
		"remove it unless this is intended; if `make install` created it, run `make uninstall`"}}
}

// checkInterface checks a configured interface, and reports how attaching to it would affect it.
func checkInterface(c *config.Config, name string) finding {
	d, err := kernel.InspectDevice(name)
	if err != nil {
		return finding{"interface", verdictFail, err.Error(), "correct interfaces in the configuration"}
	}
	what := fmt.Sprintf("%s: %s, MTU %d", d.Name, d.Driver, d.MTU)
	switch {
	case d.Inner:
		return finding{"interface", verdictNote, what + ", a bridge for this host's containers or VMs",
			"other hosts have a separate one, often with the same address; use the interface of the network that the nodes share"}
	case !d.Up:
		return finding{"interface", verdictFail, what + ", down", "run: ip link set " + name + " up"}
	case !d.Carrier:
		return finding{"interface", verdictFail, what + ", no carrier", "check its cable and switch port"}
	case !d.Ethernet:
		return checkWithoutEthernet(c, d, what)
	case c.Attach == plane.AttachSocket:
	case d.Door != "":
		what += ", attached: " + d.Door
	case c.Attach != plane.AttachAuto && c.Attach != plane.AttachTC && d.XDP != "":
		return finding{
			"interface", verdictFail, what + ", its XDP hook is taken by " + d.XDP,
			`set attach = "tc", which works next to it, or detach it with ` + d.XDPOff,
		}
	case c.Attach == plane.AttachNative && d.MTU > kernel.NativeMTUMax && d.Fragile:
		return finding{"interface", verdictNote, what + `, at which many drivers refuse attach = "native"`, `set attach = "tc"`}
	case c.Attach == plane.AttachNative && d.Fragile:
		return finding{"interface", verdictNote, what + `, attach = "native" may interrupt all its traffic when the daemon first starts`,
			`start the daemon before anything uses the network, or set attach = "tc"`}
	case d.XDP != "":
		return finding{"interface", verdictNote, what + ", its XDP hook is taken by " + d.XDP, `attach = "tc" works next to it`}
	}
	return okFinding("interface", what)
}

// checkStart checks the files and ports that the daemon opens when it starts. It applies only while no daemon is
// serving.
func checkStart(c *config.Config) (found []finding) {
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
func checkState(c *config.Config) []finding {
	verdict, without := verdictNote, "this node is not a founder, so it only loses some history when the daemon restarts"
	if c.Founder() {
		verdict, without = verdictFail, "this node is a founder and must store the cluster's record there"
	}
	dir := c.StateDir
	// The service creates the directory.
	for _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist); _, err = os.Stat(dir) {
		dir = filepath.Dir(dir)
	}
	if err := checkWritable(dir); err != nil {
		return []finding{{"state", verdict, fmt.Sprintf("state_dir %s cannot be written: %s: %v", c.StateDir, dir, err), without}}
	}
	var s unix.Statfs_t
	if err := unix.Statfs(dir, &s); err == nil && s.Blocks > 0 && (s.Bfree == 0 || s.Files > 0 && s.Ffree == 0) {
		return []finding{{"state", verdictNote, fmt.Sprintf("the file system of state_dir %s is full; %s", c.StateDir, without), "free some space"}}
	}
	if err := disk.LeaveRoom(dir); err != nil {
		return []finding{{"state", verdictNote, "events are not saved: " + err.Error(), ""}}
	}
	return []finding{okFinding("state", c.StateDir)}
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
func checkHeldKey(c *config.Config) []finding {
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
	if lacks := (*wire.KeySignsError)(nil); errors.As(held.Takes(frames), &lacks) {
		return []finding{{"key", verdictFail, key.MissingSigningKeyError(c.KeyFile, lacks.ID).Error(), ""}}
	}
	return nil
}

// checkPorts checks that the daemon could listen on its configured addresses.
func checkPorts(c *config.Config) []finding {
	own, err := plane.LocalEndpoints(railOptions(c))
	if missing := (*plane.MissingError)(nil); errors.As(err, &missing) {
		return []finding{{"address", verdictFail, missing.What, missing.Remedy}}
	}
	if err != nil {
		return []finding{{"address", verdictFail, err.Error(), ""}}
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
		return []finding{okFinding("ports", fmt.Sprintf("%s is free", rpc))}
	}
	remedy := fmt.Sprintf("find the process with `ss -lntup 'sport = :%d'` and stop it, or configure another port", rpc.Port())
	if errors.Is(err, unix.EADDRNOTAVAIL) {
		remedy = fmt.Sprintf("if all nodes share this file, omit the address: rpc = \":%d\"", rpc.Port())
	}
	return []finding{{"ports", verdictFail, err.Error(), remedy}}
}
