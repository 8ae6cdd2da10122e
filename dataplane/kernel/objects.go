package kernel

import (
	"fmt"
	"maps"

	"github.com/cilium/ebpf"
)

// objects holds the loaded maps and programs. Use the typed fields to reach one of them.
type objects struct {
	// coll owns all objects. Pins and later loads need it, because they identify the maps by name.
	coll     *ebpf.Collection
	maps     mapSet
	programs programSet
}

// mapSet holds the maps that the daemon reads or writes. XDPAgent and TCAgent are not pinned, so the kernel empties
// them when this process exits.
type mapSet struct {
	Group    *ebpf.Map `ebpf:"rc_group"`
	Tally    *ebpf.Map `ebpf:"rc_tally"`
	Member   *ebpf.Map `ebpf:"rc_member"`
	Events   *ebpf.Map `ebpf:"rc_events"`
	Stats    *ebpf.Map `ebpf:"rc_stats"`
	Key      *ebpf.Map `ebpf:"rc_key"`
	Host     *ebpf.Map `ebpf:"rc_host"`
	Peer     *ebpf.Map `ebpf:"rc_peer"`
	Pace     *ebpf.Map `ebpf:"rc_pace"`
	Result   *ebpf.Map `ebpf:"rc_result"`
	XDPProgs *ebpf.Map `ebpf:"rc_xdp_progs"`
	XDPAgent *ebpf.Map `ebpf:"rc_xdp_agent"`
	XDPLogic *ebpf.Map `ebpf:"rc_xdp_logic"`
	TCProgs  *ebpf.Map `ebpf:"rc_tc_progs"`
	TCAgent  *ebpf.Map `ebpf:"rc_tc_agent"`
	TCLogic  *ebpf.Map `ebpf:"rc_tc_logic"`
}

// programSet holds the programs. They are loaded on demand, so each is nil until the node needs it.
type programSet struct {
	Control, Watch, Tick                    *ebpf.Program
	XDPEntry, XDPDispatch, XDPServe         *ebpf.Program
	TCEntry, TCIPEntry, TCDispatch, TCServe *ebpf.Program
}

// programsOf replaces ebpf.Collection.Assign, which rejects a collection that lacks a program.
func programsOf(coll *ebpf.Collection) programSet {
	p := coll.Programs
	return programSet{
		Control: p[progControl], Watch: p[progWatch], Tick: p[progTick],
		XDPEntry: p[progXDPEntry], XDPDispatch: p[progXDPDispatch], XDPServe: p[progXDPServe],
		TCEntry: p[progTCEntry], TCIPEntry: p[progTCIPEntry], TCDispatch: p[progTCDispatch], TCServe: p[progTCServe],
	}
}

// assign fills the fields from a collection.
func (o *objects) assign(coll *ebpf.Collection) error {
	o.coll, o.programs = coll, programsOf(coll)
	borrowed := ebpf.Collection{Maps: maps.Clone(coll.Maps)} // Assign removes the maps from its collection.
	if err := borrowed.Assign(&o.maps); err != nil {
		return fmt.Errorf("find the maps of the embedded BPF programs: %w", err)
	}
	return nil
}

// addProgram takes ownership of a program that was loaded later.
func (o *objects) addProgram(name string, program *ebpf.Program) {
	o.coll.Programs[name] = program
	o.programs = programsOf(o.coll)
}

// tailCall is a program array with the program that belongs in it.
type tailCall struct {
	array  *ebpf.Map
	callee *ebpf.Program
}

// tailCalls connects the programs of a hook. The entry program calls the dispatcher, which calls the frame logic
// through agent while the daemon runs, and otherwise through logic.
type tailCalls struct{ dispatch, agent, logic tailCall }

func (o *objects) tailCallsOf(h *hook) tailCalls {
	m, p := &o.maps, &o.programs
	if h == hookXDP {
		return tailCalls{tailCall{m.XDPProgs, p.XDPDispatch}, tailCall{m.XDPAgent, p.XDPServe}, tailCall{m.XDPLogic, p.XDPServe}}
	}
	return tailCalls{tailCall{m.TCProgs, p.TCDispatch}, tailCall{m.TCAgent, p.TCServe}, tailCall{m.TCLogic, p.TCServe}}
}
