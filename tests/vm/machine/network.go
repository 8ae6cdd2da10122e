package machine

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"sync"
	"syscall"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"

	"rollcall/cmd/testbridge"
)

// MaxNumber is the highest number that a VM can have.
const MaxNumber = 9

const bridge = "bridge"

func name(number int) string    { return fmt.Sprintf("n%d", number) }
func address(number int) string { return fmt.Sprintf("10.77.0.%d", number) }

// Network is a bridge in its own network namespace, together with the VMs that are attached to it.
type Network struct {
	namespace netns.NsHandle

	mu       sync.Mutex
	machines []*Machine
	remove   func() error // remove deletes the named namespace.
}

// NewNetwork creates a network in a new namespace with the given name.
func NewNetwork(name string) (*Network, error) {
	n := new(Network)
	err := onOwnThread(func() (err error) {
		if n.namespace, err = netns.NewNamed(name); err != nil {
			return fmt.Errorf("make network namespace %s: %w", name, err)
		}
		// With snooping, the bridge would withhold multicast from VMs that have not announced their groups.
		snooping := false
		to := &netlink.Bridge{Name: bridge, MulticastSnooping: &snooping}
		if err := errors.Join(netlink.LinkAdd(to), netlink.LinkSetUp(to)); err != nil {
			return errors.Join(fmt.Errorf("make bridge: %w", err), n.namespace.Close(), netns.DeleteNamed(name))
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	if n.remove, err = removeAtEnd(name); err != nil {
		return nil, errors.Join(err, n.namespace.Close(), netns.DeleteNamed(name))
	}
	return n, nil
}

// removeAtEnd starts a helper process that deletes the namespace when the returned function is called, or when this
// process exits for any reason.
func removeAtEnd(name string) (func() error, error) {
	var stderr strings.Builder
	c := exec.Command("sh", "-c", `read -r _; exec ip netns delete "$1"`, "sh", name)
	c.Stderr = &stderr
	// The helper must survive a signal to this whole process group.
	c.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	alive, err := c.StdinPipe()
	if err == nil {
		err = c.Start()
	}
	if err != nil {
		return nil, fmt.Errorf("start the cleanup process for network namespace %s: %w", name, err)
	}
	return sync.OnceValue(func() error {
		alive.Close()
		if err := c.Wait(); err != nil {
			return fmt.Errorf("remove network namespace %s: %w: %s", name, err, strings.TrimSpace(stderr.String()))
		}
		return nil
	}), nil
}

// Close kills all VMs and removes the network.
func (n *Network) Close() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, m := range n.machines {
		m.Kill()
	}
	n.machines = nil
	n.namespace.Close()
	return n.remove()
}

// plug creates a tap device on the bridge. The device exists as long as the file is open.
func (n *Network) plug(number, card int) (tap *os.File, err error) {
	err = onOwnThread(func() (err error) {
		if err := netns.Set(n.namespace); err != nil {
			return err
		}
		tap, err = testbridge.QEMUTap(fmt.Sprintf("tap%d-%d", number, card), bridge)
		return err
	})
	return tap, err
}

// onOwnThread runs f on a locked thread, so that f may change the network namespace.
func onOwnThread(f func() error) error {
	done := make(chan error)
	go func() {
		runtime.LockOSThread()
		home, err := netns.Get()
		if err != nil {
			done <- fmt.Errorf("open own network namespace: %w", err)
			return
		}
		defer home.Close()
		err = f()
		if back := netns.Set(home); back != nil {
			// The thread is still locked, so it exits with this goroutine.
			done <- errors.Join(err, fmt.Errorf("return from network namespace: %w", back))
			return
		}
		runtime.UnlockOSThread()
		done <- err
	}()
	return <-done
}

// mac returns the MAC address of a VM's network card.
func mac(number, card int) net.HardwareAddr {
	return net.HardwareAddr{0x02, 0x77, 0, 0, byte(card), byte(number)}
}
