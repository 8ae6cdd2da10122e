package kernel

import (
	"errors"
	"fmt"
	"slices"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
)

// changeMode replaces a working attachment whose mode the options no longer allow. Some entry program answers at all
// times. If the change fails or would remove the node, the rail continues in a mode that works, with a warning.
func (k *Plane) changeMode(dir string, r *railState, d *attachRecord, modes []attachMode) error {
	err := k.checkChangeIsSafe(r, d.Attach, modes)
	if err == nil && d.Attach != modeTC { // A device takes XDP programs in only one mode at a time.
		err = k.attachInFirstMode(dir, r, d, []attachMode{modeTC})
	}
	if err == nil && !slices.Contains(modes, d.Attach) {
		err = k.attachInFirstMode(dir, r, d, modes)
	}
	if err == nil {
		return nil
	}
	r.kept = d.Attach
	k.report.Warn(fmt.Sprint("attach mode of rail ", r.number),
		fmt.Errorf("interface %s uses attach %q instead of %q: %w", r.Link.Name, d.Attach, k.opt.Attach, err))
	r.handle.open(dir, r.number, *d)
	return k.keepAttachment(dir, r, d)
}

// checkChangeIsSafe returns an error if a change from a mode to one of modes could remove this node. Many drivers
// reset the link, for longer than the detection time, when native XDP is turned on or off.
func (k *Plane) checkChangeIsSafe(r *railState, from attachMode, modes []attachMode) error {
	var own rules.Register
	snapshot(&own, &k.pages.registers[0])
	toNative := k.opt.Attach == plane.AttachNative && slices.Contains(modes, modeNative)
	if own.State == rules.RegisterVacant || !nativeMayDisrupt(&r.Link) || from != modeNative && !toNative {
		return nil
	}
	return fmt.Errorf("driver %s may reset the link for this change, which would remove this node and interrupt its jobs: "+
		"reboot, or run `rollcall leave --until-start` and then restart rollcalld", driverOf(&r.Link))
}

// moveToHook attaches the entry program in a mode of the unused hook, and then detaches it from the other one. After a
// crash in between, removeDuplicateEntry detaches the program that the record does not name.
func (k *Plane) moveToHook(dir string, r *railState, d *attachRecord, mode attachMode) error {
	if err := k.attachEntry(dir, r, d, mode); err != nil {
		return errors.Join(err, detachHook(dir, r.number, d, mode.hook()))
	}
	previous := d.Attach.hook()
	d.Attach = mode
	if err := writeRecord(k.record, r.number, *d); err != nil {
		return err
	}
	return errors.Join(detachHook(dir, r.number, d, previous), writeRecord(k.record, r.number, *d))
}
