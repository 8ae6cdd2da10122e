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
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/disk"
	"rollcall/cmd/internal/hostlimits"
	"rollcall/cmd/internal/key"
	"rollcall/cmd/internal/version"
	"rollcall/dataplane"
	"rollcall/view/publish"
)

// The verdicts of a check.
const (
	verdictOK   = "ok"
	verdictNote = "note" // works, but not as well as it could
	verdictFail = "fail"
)

// finding is the result of one check, with what to do about it.
type finding struct {
	Check   string `json:"check"`
	Verdict string `json:"verdict"` // ok | note | fail
	What    string `json:"what"`
	Remedy  string `json:"remedy,omitempty"`
}

func fine(check, what string) finding { return finding{check, verdictOK, what, ""} }

func (a *app) doctorCommand() *cobra.Command {
	path := config.DefaultPath
	c := &cobra.Command{
		Use:   "doctor",
		Short: "Check whether this host can run the daemon well",
		Long: `Check the configuration, the key file, the kernel, privileges, the BPF file system, the
interface and the daemon, and say what to do about whatever is wrong. The exit code is 1 when
the daemon could not run; a note reports a risk or a slowdown that does not prevent that.`,
		Example: "  rollcall doctor\n  rollcall doctor --config ./rollcall.toml -o json",
		Args:    exactly(0),
		PreRunE: a.noNodeset,
		RunE: func(c *cobra.Command, _ []string) error {
			conf, found := checkConfig(path)
			found = append(found, checkKernel(conf)...)
			found = append(found, checkCapabilities()...)
			found = append(found, checkUnits(unitFolders)...)
			if conf != nil {
				found = append(found, checkHost(conf)...)
				found = append(found, a.checkNetwork(c.Context(), conf)...)
				found = append(found, checkLimits(conf, hostlimits.Read(conf))...)
			}
			ctx, cancel := a.soon(c.Context())
			defer cancel()
			found = append(found, a.checkDaemon(ctx, c.Flags().Changed("socket"), conf)...)
			return a.showFindings(found)
		},
	}
	c.Flags().StringVar(&path, "config", path, "configuration `file` of the daemon")
	completes(c, "config", files)
	return c
}

func (a *app) showFindings(found []finding) error {
	var failed []string
	var rows [][]string
	for _, f := range found {
		what := f.What
		if f.Remedy != "" {
			what += "; " + f.Remedy
		}
		rows = append(rows, []string{f.Verdict, f.Check, what})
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
	if err == nil && len(failed) > 0 {
		return errors.New("not fit to run rollcalld: " + strings.Join(failed, ", "))
	}
	return err
}

func checkConfig(path string) (c *config.Config, found []finding) {
	if path != config.DefaultPath { // who starts a daemon with that may be anybody
		return checkFiles(path)
	}
	asService(func() { c, found = checkFiles(path) })
	return c, found
}

func checkFiles(path string) (*config.Config, []finding) {
	c, err := config.Load(path, nil)
	if err != nil {
		return nil, []finding{{"config", verdictFail, err.Error(), "interface, pins and key were not checked"}}
	}
	found := []finding{fine("config", c.String())}
	if _, err := key.Load(c.KeyFile); err != nil {
		return c, append(found, finding{"key", verdictFail, err.Error(), ""})
	}
	return c, append(found, fine("key", c.KeyFile))
}

// capability is one that the daemon uses, and what it is for.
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
	{"CAP_SYS_NICE", unix.CAP_SYS_NICE, "the daemon has no real-time priority, and a busy host starves it"},
	{"CAP_IPC_LOCK", unix.CAP_IPC_LOCK, "the daemon's memory may be swapped out"},
}

func checkCapabilities() []finding {
	var found []finding
	for _, c := range capabilities {
		if !dataplane.Capable(c.number) {
			found = append(found, finding{"capabilities", verdictNote, c.name + " is missing: " + c.without,
				"run rollcalld as root, or with AmbientCapabilities=" + c.name})
		}
	}
	if found == nil {
		return []finding{fine("capabilities", "all that the daemon uses")}
	}
	return found
}

// checkHost looks at what the configuration names.
func checkHost(c *config.Config) []finding {
	var found []finding
	switch on, err := dataplane.OnBPFFS(c.PinDir); {
	case c.Attach == dataplane.AttachSocket:
	case err != nil:
		found = append(found, finding{"bpffs", verdictFail, err.Error(), ""})
	case !on:
		found = append(found, finding{"bpffs", verdictFail, c.PinDir + " is not on a BPF file system", "run: mount -t bpf bpf /sys/fs/bpf"})
	default:
		found = append(found, fine("bpffs", c.PinDir))
	}
	for _, name := range c.Interfaces {
		found = append(found, checkInterface(c, name))
	}
	found = append(found, checkFabric(c)...)
	return append(found, checkMachines(c)...)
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
		found = append(found, finding{"version", verdictNote, fmt.Sprintf("the daemon is %s, and this command %s", s.Version, own),
			"restart rollcalld; if that does not help, `systemctl cat rollcalld` shows what it starts"})
	}
	for _, w := range s.Warnings {
		found = append(found, finding{"daemon", verdictNote, w, ""})
	}
	return append(found, checkCalls(s)...)
}

// checkCalls tells which daemons one that waits called in vain.
func checkCalls(s *publish.StatusDocument) (found []finding) {
	if s.Awaiting == "" {
		return nil
	}
	for _, line := range unreached(s.Unreached) {
		found = append(found, finding{"calls", verdictNote, line[1], ""})
	}
	return found
}

func judgeDaemon(s *publish.StatusDocument) finding {
	switch {
	case s.Awaiting != "" && s.Plane == "":
		return finding{"daemon", verdictFail, "cannot begin, waits: " + s.Awaiting, ""}
	case s.Awaiting != "":
		return finding{"daemon", verdictNote, s.Role + ", waits: " + s.Awaiting, ""}
	case !s.Valid:
		return finding{"daemon", verdictNote, s.Role + ", its view is not valid", "rollcall events says why"}
	}
	return fine("daemon", fmt.Sprintf("%s on %s, pid %d, %s", s.Role, s.Node, s.PID, frames(s)))
}

// checkPacer tells where the daemon would have to keep the beat itself, with its thread.
func checkPacer(s *publish.StatusDocument) []finding {
	switch p := &s.Pacing; {
	case s.Plane != "kernel":
		return nil // told by the daemon's line
	case p.Refused == dataplane.ByConfiguration:
		return []finding{{"pacer", verdictNote, pacer(p), "pacer = \"auto\" lets the kernel keep the beat"}}
	case p.Refused != "":
		return []finding{{"pacer", verdictNote, pacer(p), "while this node leads, a busy host delays its beats"}}
	default:
		return []finding{fine("pacer", pacer(p))}
	}
}

// checkKernel has the kernel take the programs of the kernel plane.
func checkKernel(c *config.Config) []finding {
	var u unix.Utsname
	if err := unix.Uname(&u); err != nil {
		return []finding{{"kernel", verdictFail, "read the kernel's version: " + err.Error(), ""}}
	}
	took, err := dataplane.TryKernel()
	needed := c != nil && c.Attach != dataplane.AttachAuto && c.Attach != dataplane.AttachSocket
	return judgeKernel(unix.ByteSliceToString(u.Release[:]), needed, took, err)
}

// judgeKernel tells whether the kernel took the programs; needed: the daemon does not run without them.
func judgeKernel(release string, needed bool, took time.Duration, err error) []finding {
	if err == nil {
		return []finding{fine("kernel", fmt.Sprintf("Linux %s takes all programs, in %v", release, took.Round(time.Millisecond)))}
	}
	verdict := verdictNote
	if needed && !errors.Is(err, unix.EPERM) { // which is for whoever asks, and not for the daemon
		verdict = verdictFail
	}
	refused := (*dataplane.RefusedError)(nil)
	if !errors.As(err, &refused) {
		return []finding{{"kernel", verdict, err.Error(), ""}}
	}
	found := []finding{{"kernel", verdict, refused.Reason, refused.Remedy}}
	for _, line := range refused.Log {
		found = append(found, finding{"verifier", verdictNote, refused.Program + ": " + line, ""})
	}
	return found
}

// unitFolders are where systemd looks for a unit, the first ones first.
var unitFolders = []string{"/etc/systemd/system", "/usr/local/lib/systemd/system", "/usr/lib/systemd/system"}

// checkUnits tells where there are several units of the daemon: the first hides those that came by a package, or later.
func checkUnits(folders []string) []finding {
	var units []string
	for _, folder := range folders {
		path := filepath.Join(folder, "rollcalld.service")
		if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() {
			units = append(units, path)
		}
	}
	if len(units) < 2 {
		return nil
	}
	return []finding{{"unit", verdictNote, units[0] + " hides " + strings.Join(units[1:], ", "),
		"unless that is meant, remove it: `make uninstall` does where `make install` brought it"}}
}

// checkInterface looks at one that the configuration names, and says what attaching to it will do.
func checkInterface(c *config.Config, name string) finding {
	d, err := dataplane.InspectDevice(name)
	if err != nil {
		return finding{"interface", verdictFail, err.Error(), "set interfaces in the configuration"}
	}
	what := fmt.Sprintf("%s: %s, MTU %d", d.Name, d.Driver, d.MTU)
	switch {
	case d.Inner:
		return finding{"interface", verdictNote, what + ", a bridge for containers or virtual machines of this host",
			"other hosts have one of their own, often with the same address: name the interface of the network that the nodes share"}
	case !d.Up:
		return finding{"interface", verdictFail, what + ", down", "run: ip link set " + name + " up"}
	case !d.Carrier:
		return finding{"interface", verdictFail, what + ", no carrier", "look at its cable and switch port"}
	case !d.Ethernet:
		return checkWithoutEthernet(c, d, what)
	case c.Attach == dataplane.AttachSocket:
	case d.Door != "":
		what += ", served by " + d.Door
	case c.Attach != dataplane.AttachAuto && c.Attach != dataplane.AttachTC && d.XDP != "":
		return finding{"interface", verdictFail, what + ", its XDP hook is taken by " + d.XDP, `attach = "tc" works beside it; take it off with ` + d.XDPOff}
	case c.Attach == dataplane.AttachNative && d.Fragile:
		return finding{"interface", verdictNote, what + `, attach = "native" may interrupt all its traffic when the daemon first starts`,
			`start that before anything uses the network, or set attach = "tc"`}
	case d.XDP != "":
		return finding{"interface", verdictNote, what + ", its XDP hook is taken by " + d.XDP, `attach = "tc" works beside it`}
	}
	return fine("interface", what)
}

// checkStart looks for what would keep a daemon from beginning that does not serve yet: whatever it opens then.
func checkStart(c *config.Config) (found []finding) {
	asService(func() { found = append(found, checkState(c)...) })
	found = append(found, checkHeldKey(c)...)
	return append(found, checkPorts(c)...)
}

// asService does something as the service would: as root, but without the right to files of others.
func asService(do func()) {
	const others = 1<<unix.CAP_DAC_OVERRIDE | 1<<unix.CAP_DAC_READ_SEARCH
	runtime.LockOSThread() // capabilities are the thread's
	defer runtime.UnlockOSThread()
	header := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	var has [2]unix.CapUserData // the lower and the upper half of all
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

// checkState looks whether the daemon can write what it keeps on disk. A founder must.
func checkState(c *config.Config) []finding {
	verdict, without := verdictNote, "this node is no founder, and needs it only to tell more after a restart"
	if c.Founder() {
		verdict, without = verdictFail, "this node is a founder, and keeps the cluster's record there"
	}
	dir := c.StateDir
	for _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist); _, err = os.Stat(dir) { // the service makes it
		dir = filepath.Dir(dir)
	}
	if err := unix.Faccessat(unix.AT_FDCWD, dir, unix.W_OK|unix.X_OK, unix.AT_EACCESS); err != nil {
		return []finding{{"state", verdict, fmt.Sprintf("state_dir %s cannot be written: %s: %v", c.StateDir, dir, err), without}}
	}
	var s unix.Statfs_t
	if err := unix.Statfs(dir, &s); err == nil && s.Blocks > 0 && (s.Bfree == 0 || s.Files > 0 && s.Ffree == 0) {
		return []finding{{"state", verdictNote, fmt.Sprintf("the disk of state_dir %s is full: %s", c.StateDir, without), "make room"}}
	}
	if err := disk.LeaveRoom(dir); err != nil {
		return []finding{{"state", verdictNote, "events are not saved: " + err.Error(), ""}}
	}
	return []finding{fine("state", c.StateDir)}
}

// checkHeldKey compares the key file with what an earlier daemon left in the kernel.
func checkHeldKey(c *config.Config) []finding {
	ring, err := key.Load(c.KeyFile)
	if err != nil {
		return nil // told already
	}
	frames, err := ring.Frames()
	if err != nil {
		return nil
	}
	held, err := dataplane.Inspect(c.PinDir, c.Cluster)
	if err != nil {
		return nil // there is none, or not for whoever asks
	}
	if lacks := (*dataplane.KeySignsError)(nil); errors.As(held.Takes(frames), &lacks) {
		return []finding{{"key", verdictFail, key.Lacks(c.KeyFile, lacks.ID).Error(), ""}}
	}
	return nil
}

// checkPorts looks whether the daemon could listen where the configuration has it.
func checkPorts(c *config.Config) []finding {
	own, err := dataplane.LocalEndpoints(railOptions(c))
	if missing := (*dataplane.MissingError)(nil); errors.As(err, &missing) {
		return []finding{{"address", verdictFail, missing.What, missing.Remedy}}
	}
	if err != nil {
		return []finding{{"address", verdictFail, err.Error(), ""}}
	}
	rpc := c.RPC
	if !rpc.Addr().IsValid() {
		rpc = netip.AddrPortFrom(own[0].UDP.Addr(), rpc.Port())
	}
	l, err := net.Listen("tcp", rpc.String())
	if err == nil {
		l.Close()
		if own[0].UDP.IsValid() {
			var frames net.PacketConn
			if frames, err = net.ListenPacket("udp", own[0].UDP.String()); err == nil {
				frames.Close()
			}
		}
	}
	if err == nil {
		return []finding{fine("ports", fmt.Sprintf("%s is free", rpc))}
	}
	remedy := fmt.Sprintf("`ss -lntup 'sport = :%d'` shows who has it: stop that, or set another port", rpc.Port())
	if errors.Is(err, unix.EADDRNOTAVAIL) {
		remedy = fmt.Sprintf("where all nodes have the same configuration, leave the address out of it: rpc = \":%d\"", rpc.Port())
	}
	return []finding{{"ports", verdictFail, err.Error(), remedy}}
}
