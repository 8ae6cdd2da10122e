package kernel

import (
	"errors"
	"fmt"

	"github.com/cilium/ebpf"
	"github.com/vishvananda/netlink"
)

// Verifying rc_tick takes longer than verifying all other programs together, and only a candidate or a leader needs it.
// A node with new registers therefore answers frames first, and loads rc_tick in the background. If the node campaigns
// or leads before the load has finished, that call waits for it. To the protocol, this is a pause of the daemon.
//
// The loading thread keeps the daemon's priority. With a lower one, a job could stop it while it holds a lock of Go's
// runtime, and so stop the whole daemon. In exchange, a real-time daemon that is confined to one CPU can wait for that
// thread for one SCHED_RR time slice, which is 100 ms by default.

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

// startTickLoad starts to load rc_tick. The worker then attaches the program to the clock, so that this takes no time
// during an election.
func (k *Plane) startTickLoad() {
	load, spec := &tickLoad{done: make(chan struct{})}, k.openSpec
	k.tickLoad = load
	go func() {
		defer close(load.done)
		if load.program, load.err = loadTick(spec, k.coll.Maps); load.err == nil {
			k.worker.Start("leader's program", func() { k.installTick(load.program) })
		}
	}()
}

// installTick adds rc_tick to the programs that Close releases, and replaces its placeholder in the clock.
func (k *Plane) installTick(program *ebpf.Program) {
	k.addProgram(progTick, program)
	if k.clock != nil {
		k.clock.program = program
		// If this fails, the clock does not tick, and clock.run repairs it or reports the cause.
		_ = netlink.FilterReplace(firstFilter(int(k.clock.pace.Tick), netlink.HANDLE_MIN_INGRESS, clockFilter, program, filterName))
	}
}

// awaitTick returns when rc_tick is ready for use, or has failed to load. A failure is permanent.
func (k *Plane) awaitTick() error {
	if k.tickLoad == nil {
		return nil
	}
	<-k.tickLoad.done
	if err := k.tickLoad.err; err != nil {
		return err
	}
	k.ops.tick, k.tickLoad = k.tickLoad.program, nil
	return nil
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
