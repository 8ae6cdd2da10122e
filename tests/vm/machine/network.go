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

// MaxNumber is the highest number of a machine.
const MaxNumber = 9

const bridge = "bridge"

func name(number int) string    { return fmt.Sprintf("n%d", number) }
func address(number int) string { return fmt.Sprintf("10.77.0.%d", number) }

// Network is a bridge in a network namespace of its own, and the machines at it.
type Network struct {
	space netns.NsHandle

	mu       sync.Mutex
	machines []*Machine
	remove   func() error // takes away the name of the namespace
}

// NewNetwork makes a network in a new namespace of that name.
func NewNetwork(name string) (*Network, error) {
	n := new(Network)
	err := elsewhere(func() (err error) {
		if n.space, err = netns.NewNamed(name); err != nil {
			return fmt.Errorf("make network namespace %s: %w", name, err)
		}
		still := false // it would learn from the silence of machines
		to := &netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: bridge}, MulticastSnooping: &still}
		if err := errors.Join(netlink.LinkAdd(to), netlink.LinkSetUp(to)); err != nil {
			return errors.Join(fmt.Errorf("make bridge: %w", err), n.space.Close(), netns.DeleteNamed(name))
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	if n.remove, err = removeAtEnd(name); err != nil {
		return nil, errors.Join(err, n.space.Close(), netns.DeleteNamed(name))
	}
	return n, nil
}

// removeAtEnd has a process of its own remove the namespace, when it is told to or this process ends in any way.
func removeAtEnd(name string) (func() error, error) {
	var said strings.Builder
	c := exec.Command("sh", "-c", `read -r _; exec ip netns delete "$1"`, "sh", name)
	c.Stderr = &said
	c.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // whoever kills this process may kill its whole group
	alive, err := c.StdinPipe()
	if err == nil {
		err = c.Start()
	}
	if err != nil {
		return nil, fmt.Errorf("watch over network namespace %s: %w", name, err)
	}
	return sync.OnceValue(func() error {
		alive.Close()
		if err := c.Wait(); err != nil {
			return fmt.Errorf("remove network namespace %s: %w: %s", name, err, strings.TrimSpace(said.String()))
		}
		return nil
	}), nil
}

// Close ends all machines, and removes the network.
func (n *Network) Close() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, m := range n.machines {
		m.Kill()
	}
	n.machines = nil
	n.space.Close()
	return n.remove()
}

// plug makes a tap device at the bridge. It is there as long as the file is open.
func (n *Network) plug(number int) (tap *os.File, err error) {
	err = elsewhere(func() (err error) {
		if err := netns.Set(n.space); err != nil {
			return err
		}
		tap, err = testbridge.QEMUTap(fmt.Sprintf("tap%d", number), bridge)
		return err
	})
	return tap, err
}

// elsewhere runs f on a thread that may change its network namespace.
func elsewhere(f func() error) error {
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
			done <- errors.Join(err, fmt.Errorf("return from network namespace: %w", back)) // the thread ends here
			return
		}
		runtime.UnlockOSThread()
		done <- err
	}()
	return <-done
}

// mac is the hardware address of a machine.
func mac(number int) net.HardwareAddr { return net.HardwareAddr{0x02, 0x77, 0, 0, 0, byte(number)} }
