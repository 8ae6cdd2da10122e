package kernel

import (
	"errors"
	"fmt"

	"github.com/cilium/ebpf"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// Verifying rc_tick takes longer than verifying all other programs together, and only a candidate or a leader needs it.
// A node with new registers therefore answers frames first, and loads rc_tick in the background. If the node campaigns
// or leads before the load has finished, that call waits for it. To the protocol, this is a pause of the daemon.
//
// The loading thread keeps the daemon's priority. With a lower one, a job could stop it while it holds a lock of Go's
// runtime, and so stop the whole daemon.

// ErrCannotLead reports that the kernel has loaded the programs of a follower, but not the leader's program.
var ErrCannotLead = errors.New("failed to load the leader's BPF program")

// tickLoad is a load of rc_tick in the background.
type tickLoad struct {
	done    chan struct{} // closed when program or err is set
	program *ebpf.Program
	err     error
}

// loadTick loads rc_tick with existing maps.
func loadTick(spec *ebpf.CollectionSpec, maps map[string]*ebpf.Map) (*ebpf.Program, error) {
	coll, err := loadPrograms(withPrograms(spec, progTick), maps)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrCannotLead, err)
	}
	defer coll.Close()
	return coll.DetachProgram(progTick), nil
}

// startTickLoad starts to load rc_tick. The goroutine also attaches the program to the clock, so that this takes no
// time during an election.
func (k *Plane) startTickLoad() error {
	route, err := netlink.NewHandle(unix.NETLINK_ROUTE) // The goroutine's thread may be in another network namespace.
	if err != nil {
		return fmt.Errorf("open a netlink socket: %w", err)
	}
	load, spec := &tickLoad{done: make(chan struct{})}, k.openSpec
	k.tickLoad = load
	go func() {
		defer close(load.done)
		defer route.Close()
		if load.program, load.err = loadTick(spec, k.coll.Maps); load.err == nil && k.clock != nil {
			// If this fails, the clock does not tick, and clock.run repairs it or reports the cause.
			_ = route.FilterReplace(firstFilter(int(k.clock.pace.Tick), netlink.HANDLE_MIN_INGRESS, clockFilter, load.program, filterName))
		}
	}()
	return nil
}

// awaitTick returns when rc_tick is ready for use, or has failed to load. A failure is permanent.
func (k *Plane) awaitTick() error {
	if k.tickLoad == nil {
		return nil
	}
	<-k.tickLoad.done
	return k.useTick(k.tickLoad.program, k.tickLoad.err)
}

// pollTick is like awaitTick, but returns nil immediately if the load is still running.
func (k *Plane) pollTick() error {
	if k.tickLoad == nil {
		return nil
	}
	select {
	case <-k.tickLoad.done:
		return k.awaitTick()
	default:
		return nil
	}
}

// useTick takes the result of loadTick. It passes the program to its users, or returns the error.
func (k *Plane) useTick(program *ebpf.Program, err error) error {
	if err != nil {
		return err
	}
	k.coll.Programs[progTick], k.ops.tick, k.tickLoad = program, program, nil
	if k.clock != nil {
		k.clock.program = program
	}
	return nil
}
