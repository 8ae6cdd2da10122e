package kernel

import (
	"fmt"
	"path/filepath"

	"github.com/cilium/ebpf"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
)

// Predecessor is what a socket plane left on this host. A kernel plane that continues with its registers keeps the
// node's incarnation, votes and promises, so the node stays in the view.
type Predecessor struct {
	Registers *[rules.Places]rules.Register

	// Release must remove the socket plane's copy of the registers. The kernel accepts no frame before it has returned,
	// so that copy is still current if opening fails earlier.
	Release func() error
}

// fillRegisters initializes the registers of new maps with those of the predecessor, or else with new incarnations.
func (k *Plane) fillRegisters() error {
	for p := range rules.Place(rules.Places) {
		if err := k.fillRegister(p); err != nil {
			return err
		}
	}
	return nil
}

func (k *Plane) fillRegister(p rules.Place) error {
	if k.predecessor == nil { // Rosters distinguish a host's two slots at a level by their incarnations.
		return k.ops.apply(rules.Operation{Kind: rules.OperationVacate, Level: p.Level(), Seat: p.Seat(), Incarnation: plane.NewIncarnation()})
	}
	r := k.predecessor.Registers[p]
	r.Version, *plane.MinorVersion(&r) = 0, 0 // An odd version would make readers wait for a write to end.
	if err := k.opt.Keys.MayReplace(&r); err != nil {
		return err
	}
	if err := k.registers.Put(uint32(p), plane.BytesOf(&r)); err != nil {
		return fmt.Errorf("copy register %d from the socket plane: %w", p, err)
	}
	return nil
}

// takeOver starts to answer with the predecessor's registers. Until now the programs had no keys.
func (k *Plane) takeOver() error {
	if err := k.rejoinGroup(); err != nil {
		return err
	}
	if err := k.predecessor.Release(); err != nil {
		return err
	}
	if err := PutKeys(k.maps.Key, k.opt.Keys, true); err != nil {
		return err
	}
	k.report.Change(func(d *plane.Description) { d.Adopted = true })
	k.resumeWatching()
	return nil
}

// DetachRegisters is like Detach, but also returns the final state of the registers, with which a socket plane can
// continue. They are nil if they cannot be read; the node must then join as a new incarnation.
func DetachRegisters(pinDir, cluster string) (*[rules.Places]rules.Register, error) {
	from, unreadable := openRegisters(PinPath(pinDir, cluster))
	if unreadable == nil {
		defer from.Close()
	}
	if err := Detach(pinDir, cluster); err != nil || unreadable != nil {
		return nil, err
	}
	all, _ := finalRegisters(from)
	return all, nil
}

// openRegisters opens the registers that are pinned in dir.
func openRegisters(dir string) (registers, error) {
	record, err := ebpf.LoadPinnedMap(filepath.Join(dir, mapRecord), nil)
	if err != nil {
		return registers{}, err
	}
	defer record.Close()
	d, err := readRecord(record, 0)
	if err != nil {
		return registers{}, err
	}
	m, err := ebpf.LoadPinnedMap(filepath.Join(dir, MapGroup), nil)
	if err != nil {
		return registers{}, err
	}
	r, err := pinnedRegisters(dir, m, d.Layout)
	if err != nil {
		m.Close()
	}
	return r, err
}

// finalRegisters reads the registers after their programs were detached. It first waits for running programs to finish.
func finalRegisters(from registers) (*[rules.Places]rules.Register, error) {
	spec, err := readObject()
	if err != nil {
		return nil, err
	}
	fields, err := fieldsOf(spec.Maps[MapGroup].Value)
	if err != nil {
		return nil, err
	}
	running, err := newRCUBarrier()
	if err != nil {
		return nil, err
	}
	defer running.close()
	if err := running.wait(); err != nil {
		return nil, err
	}
	var all [rules.Places]rules.Register
	for p := range all {
		value := make([]byte, from.ValueSize())
		if err := from.Lookup(uint32(p), value); err != nil {
			return nil, err
		}
		if err := fields.Carry(plane.BytesOf(&all[p]), from.fields, value); err != nil {
			return nil, err
		}
		all[p].Orphaned = 0 // A socket plane answers only while its daemon runs.
	}
	return &all, nil
}
