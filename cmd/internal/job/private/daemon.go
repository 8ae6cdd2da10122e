package private

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"rollcall/cmd/internal/host/interruptible"
	"rollcall/view"
	"rollcall/view/publish"
)

const (
	daemonName = "rollcalld"
	configName = "rollcall.toml"
	recordName = "state/record.json" // recordName is the founder's record; see package statedir.
	// startSpacing is the shortest time between the first two starts of a daemon. A daemon that has run for longer starts
	// again immediately, so that it keeps its vote. The time doubles with each start up to startSpacingMax, because a job
	// at its memory limit can get every new daemon killed.
	startSpacing    = time.Second
	startSpacingMax = 5 * time.Minute
	// readyPollTime is the time between two checks of a new daemon's view.
	readyPollTime = 25 * time.Millisecond
	// complaintMax is the length limit, in bytes, of another program's message that an error quotes.
	complaintMax = 300
)

// findDaemon returns the path of the daemon that was installed together with this program.
func findDaemon() (string, error) {
	self, err := os.Executable()
	if err != nil {
		return "", err
	}
	dir := filepath.Dir(self)
	for _, candidate := range []string{filepath.Join(dir, daemonName), filepath.Join(dir, "..", "sbin", daemonName)} {
		if _, err := exec.LookPath(candidate); err == nil {
			return candidate, nil
		}
	}
	return "", fmt.Errorf("%s is neither in %s nor in ../sbin; copy it there", daemonName, dir)
}

// daemon runs the daemon of one node.
type daemon struct {
	program string
	dir     string
	// files holds the descriptors that the daemon inherits: the key, and the janitor's lifeline.
	files []*os.File

	mu        sync.Mutex // mu guards isRetired, and is held while a process starts.
	isRetired bool       // isRetired is true if no further process may start.
}

// newDaemon writes the configuration, and puts the key into a file that exists only in memory and has no name.
func newDaemon(p *plan, self Member, h *home) (*daemon, error) {
	program, err := findDaemon()
	if err != nil {
		return nil, err
	}
	device, err := deviceOf(self.Address)
	if err != nil {
		return nil, err
	}
	if err := os.WriteFile(filepath.Join(p.Path, configName), []byte(p.configuration(self, device)), 0o600); err != nil {
		return nil, err
	}
	fd, err := unix.MemfdCreate("key", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("create the key's file: %w", err)
	}
	key := os.NewFile(uintptr(fd), "key")
	_, err = fmt.Fprintf(key, "rollcall-key-1:%x\n", p.key)
	return &daemon{program: program, dir: p.Path, files: []*os.File{key, h.lifeline}}, errors.Join(err, key.Chmod(0o400))
}

// supervise runs the daemon until ctx is done or a retired daemon exits, and passes the cause of each exit to exited.
func (d *daemon) supervise(ctx context.Context, exited func(error)) {
	runtime.LockOSThread() // The kernel kills the daemon when this thread ends.
	for spacing := startSpacing; ; spacing = min(2*spacing, startSpacingMax) {
		nextStart := time.Now().Add(spacing)
		var output lastLine
		// Unlike the directory's name, the working directory cannot pass to another user while the daemon starts.
		cmd := exec.CommandContext(ctx, d.program, "--private", "--config=/proc/self/cwd/"+configName)
		cmd.Dir, cmd.Env, cmd.Stderr, cmd.ExtraFiles = d.dir, childEnvironment(), &output, d.files
		cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setsid: true}
		err := d.start(cmd)
		if err == nil {
			err = cmd.Wait()
		}
		exited(fmt.Errorf("%s has ended (%v) with the output %q", daemonName, err, output))
		if errors.Is(err, errRetired) || ctx.Err() != nil || !interruptible.Sleep(ctx, time.Until(nextStart)) {
			return
		}
	}
}

// errRetired is the result of start after retire.
var errRetired = errors.New("the job has received SIGTERM")

// start starts a process of the daemon, unless the daemon is retired.
func (d *daemon) start(cmd *exec.Cmd) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.isRetired {
		return errRetired
	}
	return cmd.Start()
}

// retire lets a running process continue, but prevents any further start. It must precede the removal of the directory,
// because another user could then take that name and give the next process, which has the key, a configuration.
func (d *daemon) retire() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.isRetired = true
}

// lastLine is a writer that keeps the beginning of the last line with text.
type lastLine []byte

func (l *lastLine) Write(text []byte) (int, error) {
	if line := bytes.TrimSpace(text); len(line) > 0 {
		line = line[bytes.LastIndexByte(line, '\n')+1:]
		*l = bytes.Clone(line[:min(len(line), complaintMax)])
	}
	return len(text), nil
}

// awaitReadiness waits until the local daemon has seen all members. On the wrapper's node, which is a founder, it also
// waits for the voters to be stored. It returns false if ctx is done first.
func awaitReadiness(ctx context.Context, p *plan, self Member) bool {
	reader, err := publish.Open(p.Socket())
	for ; err != nil; reader, err = publish.Open(p.Socket()) {
		if !interruptible.Sleep(ctx, readyPollTime) {
			return false
		}
	}
	defer reader.Close()
	if !awaitMembers(ctx, reader, len(p.Members)) {
		return false
	}
	if self.Name != p.Members[0].Name {
		return true
	}
	voters := p.firstVoters()
	return awaitStoredVoters(ctx, p.Path, func() int {
		if v := reader.View(); v != nil { // A starved node may have left the view again.
			return min(voters, len(v.Members))
		}
		return voters
	})
}

// awaitMembers waits until the view is valid, and the given number of members have been in a view. On a busy host, no
// single view may list them all. It returns false if ctx is done first.
func awaitMembers(ctx context.Context, reader *publish.Reader, members int) bool {
	seen := map[string]bool{}
	for last := (*view.View)(nil); len(seen) < members || !reader.Valid(); {
		if v := reader.View(); v != nil && v != last {
			last = v
			for _, m := range v.Members {
				seen[m.Name] = true
			}
		} else if !interruptible.Sleep(ctx, readyPollTime) {
			return false
		}
	}
	return true
}

// awaitStoredVoters waits until the record of the local founder shows that a crash cannot cost the cluster its quorum.
// Views do not wait for the disk, so until then each decision also needs the first voters, which may be one node. The
// function wanted returns the number of voters that suffices. awaitStoredVoters returns false if ctx is done first.
func awaitStoredVoters(ctx context.Context, dir string, wanted func() int) bool {
	for storedVoters(dir) < wanted() {
		if !interruptible.Sleep(ctx, readyPollTime) {
			return false
		}
	}
	return true
}

// storedVoters returns the size of the smallest set of voters whose quorum a leader may still need. It returns 0 if
// the founder's record does not show that.
func storedVoters(dir string) int {
	var record struct {
		Voters  []struct{} `json:"voters"`
		Anchor  []struct{} `json:"anchor"`
		Settled bool       `json:"settled"`
	}
	text, err := os.ReadFile(filepath.Join(dir, recordName))
	if err != nil || json.Unmarshal(text, &record) != nil {
		return 0
	}
	if record.Settled {
		return len(record.Voters)
	}
	return min(len(record.Voters), len(record.Anchor))
}

// sourceTowards returns the local address from which the kernel would send to a target. It sends nothing.
func sourceTowards(target netip.Addr) (netip.Addr, error) {
	const anyPort = 9
	conn, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(netip.AddrPortFrom(target, anyPort)))
	if err != nil {
		return netip.Addr{}, fmt.Errorf("find the route to %v: %w", target, err)
	}
	defer conn.Close()
	return conn.LocalAddr().(*net.UDPAddr).AddrPort().Addr().Unmap(), nil
}

// deviceOf returns the name of the interface that has an address.
func deviceOf(address netip.Addr) (string, error) {
	devices, err := net.Interfaces()
	for _, device := range devices {
		networks, _ := device.Addrs() // The interface may have disappeared.
		for _, network := range networks {
			if prefix, err := netip.ParsePrefix(network.String()); err == nil && prefix.Addr() == address {
				return device.Name, nil
			}
		}
	}
	return "", errors.Join(fmt.Errorf("no interface has the address %v", address), err)
}

// reserve binds a socket of the given type to a port, and does not listen.
func reserve(address netip.Addr, port uint16, socketType int) (*os.File, error) {
	family, target := unix.AF_INET6, unix.Sockaddr(&unix.SockaddrInet6{Addr: address.As16(), Port: int(port)})
	if address.Is4() {
		family, target = unix.AF_INET, &unix.SockaddrInet4{Addr: address.As4(), Port: int(port)}
	}
	fd, err := unix.Socket(family, socketType|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("reserve the port %d: %w", port, err)
	}
	if err := unix.Bind(fd, target); err != nil {
		unix.Close(fd)
		return nil, fmt.Errorf("reserve the port %d: %w", port, err)
	}
	return os.NewFile(uintptr(fd), "port"), nil
}

// isFree reports whether a daemon could use a port, together with its witness port.
func isFree(address netip.Addr, port uint16) bool {
	canBind := func(port uint16, socketType int) bool {
		f, err := reserve(address, port, socketType)
		return err == nil && f.Close() == nil
	}
	return canBind(port+1, unix.SOCK_STREAM) && canBind(port, unix.SOCK_STREAM) && canBind(port, unix.SOCK_DGRAM)
}
