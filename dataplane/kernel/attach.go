package kernel

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/cilium/ebpf"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
)

// These are the names of the pins that keep an entry program attached. A TC entry program uses a tcx link if the kernel
// supports it. Otherwise it uses a filter, whose program is pinned so that the filter can be identified later. The
// attach record calls both modes TC.
const (
	pinXDPLink  = "rc_xdp_link"
	pinTCXLink  = "rc_tcx_link"
	pinTCFilter = progTCEntry
)

// pinOf returns the name of a rail's pin.
func pinOf(name string, rail int) string {
	if rail == 0 {
		return name
	}
	return fmt.Sprintf("%s_%d", name, rail)
}

// attach attaches an entry program to each rail's interface. It first detaches the programs of rails that were removed
// or that now use another interface.
func (k *Plane) attach(dir string) error {
	for rail := range rules.RailsMax {
		d, err := readRecord(k.record, rail)
		if err != nil {
			return err
		}
		if d.Attach == modeNone || rail < len(k.rails) && int(d.Ifindex) == k.rails[rail].Link.Index {
			continue
		}
		if err := errors.Join(detachRail(dir, rail, &d), writeRecord(k.record, rail, d)); err != nil {
			return err
		}
	}
	known, err := readNumbers(dir)
	if err != nil {
		return err
	}
	for _, r := range k.rails {
		r.outdated = known != k.numbers()
		if err := k.attachRail(dir, r); err != nil {
			return err
		}
	}
	if known == k.numbers() {
		return nil
	}
	return writeNumbers(dir, k.numbers())
}

// attachRail attaches a rail's entry program in the first allowed mode that works. It leaves an existing attachment in
// place, because reattaching resets the queues of many devices.
func (k *Plane) attachRail(dir string, r *railState) error {
	if r.IsAbsent() {
		return nil
	}
	d, err := readRecord(k.record, r.number)
	if err != nil {
		return err
	}
	modes, err := k.allowedModes(r)
	if err != nil {
		return err
	}
	r.handle.open(dir, r.number, d)
	works, at := d.Attach != modeNone && r.handle.check(r.Link.Index) == nil, slices.Index(modes, d.Attach)
	switch {
	case works && at >= 0:
		return k.keepAttachment(dir, r, &d)
	case works && r.Link.Layer().Ethernet:
		return k.changeMode(dir, r, &d, modes)
	case at >= 0:
		modes = append([]attachMode{d.Attach}, slices.Delete(modes, at, at+1)...) // Try the previous mode first.
	case d.Attach != modeNone:
		if err := detachRail(dir, r.number, &d); err != nil {
			return err
		}
	}
	return k.attachInFirstMode(dir, r, &d, modes)
}

// keepAttachment continues with a working attachment, and updates its entry program if necessary.
func (k *Plane) keepAttachment(dir string, r *railState, d *attachRecord) error {
	k.removeDuplicateEntry(dir, r, d)
	if r.outdated || r.mayHaveEthernetEntry(dir) {
		if err := k.replaceEntryProgram(dir, r, d); err != nil {
			return err
		}
		r.outdated = false
	}
	k.reportAttachMode(r, d.Attach)
	return nil
}

// attachInFirstMode tries the modes in their order, and records why each one failed.
func (k *Plane) attachInFirstMode(dir string, r *railState, d *attachRecord, modes []attachMode) error {
	r.refused = nil
	var refused []error
	for _, mode := range modes {
		err := k.attachInMode(dir, r, d, mode)
		if err == nil {
			k.reportAttachMode(r, mode)
			return nil
		}
		err = fmt.Errorf("%s: %w", mode, err)
		refused = append(refused, err)
		r.refused = append(r.refused, r.describeError(err))
	}
	k.reportAttachMode(r, modeNone)
	return fmt.Errorf("attach to interface %s: %w", r.Link.Name, errors.Join(refused...))
}

// removeDuplicateEntry leaves exactly one entry program on a rail, and upgrades a filter to tcx if it can. A crash
// during a change of the attach mode leaves two. Errors are ignored, because the duplicate is harmless.
func (k *Plane) removeDuplicateEntry(dir string, r *railState, d *attachRecord) {
	unused := pinTCXLink
	if d.Attach == modeTC {
		unused = pinXDPLink
	}
	removeLink(filepath.Join(dir, pinOf(unused, r.number)))
	if d.Attach == modeTC && r.handle.link == nil && k.attachTCX(dir, r) != nil {
		return
	}
	if removeFilter(dir, r.number, d) == nil {
		writeRecord(k.record, r.number, *d) // If this fails, Detach only checks one more qdisc.
	}
}

// mayHaveEthernetEntry reports whether the rail's device has no Ethernet headers but may have the entry program for
// Ethernet, which finds no frames there. A bond can change its type.
func (r *railState) mayHaveEthernetEntry(dir string) bool {
	if r.Link.Layer().Ethernet {
		return false
	}
	filter, err := ebpf.LoadPinnedProgram(filepath.Join(dir, pinOf(pinTCFilter, r.number)), nil)
	if err != nil {
		return true // Looking up a link's program needs CAP_SYS_ADMIN, but replacing that program loses no frame.
	}
	defer filter.Close()
	info, err := filter.Info()
	return err != nil || info.Name != progTCIPEntry
}

// reportAttachMode records a rail's attach mode in the description.
func (k *Plane) reportAttachMode(r *railState, mode attachMode) {
	k.report.Change(func(about *plane.Description) {
		about.Rails[r.number].Attach = mode.String()
		about.Attach = about.Rails[k.firstRail().number].Attach
		about.Refused = nil
		for _, r := range k.rails {
			about.Refused = append(about.Refused, r.refused...)
		}
	})
	k.checkVethReplies(r)
}

// checkVethReplies warns while native XDP replies are lost on a veth device. That happens if native mode was forced, or
// if the peer's XDP program was removed later.
func (k *Plane) checkVethReplies(r *railState) {
	var lost error
	if k.report.About.Rails[r.number].Attach == plane.AttachNative && r.Link.Kind == "veth" {
		lost = checkVethPeer(r.Link.Name)
	}
	k.report.Warn("replies of rail "+strconv.Itoa(r.number), lost)
}

// attachInMode attaches the entry program in one mode. An entry program on the other hook is detached only afterwards,
// and stays if the attempt fails. The record always names an attachment that may exist, so that the next daemon finds
// anything that a crash leaves attached.
func (k *Plane) attachInMode(dir string, r *railState, d *attachRecord, mode attachMode) error {
	if mode == modeNative && k.opt.Attach == plane.AttachAuto {
		if err := checkNativeSafe(&r.Link); err != nil {
			return err
		}
	}
	if err := k.openHook(mode.hook()); err != nil {
		return err
	}
	if err := k.evict(r); err != nil {
		return err
	}
	if d.Attach != modeNone && d.Attach.hook() != mode.hook() {
		return k.moveToHook(dir, r, d, mode)
	}
	d.Ifindex, d.Attach = uint32(r.Link.Index), mode
	if err := writeRecord(k.record, r.number, *d); err != nil {
		return err
	}
	err := k.attachEntry(dir, r, d, mode)
	if err != nil {
		err = errors.Join(err, detachRail(dir, r.number, d))
	}
	return errors.Join(err, writeRecord(k.record, r.number, *d))
}

func (k *Plane) attachEntry(dir string, r *railState, d *attachRecord, mode attachMode) error {
	if mode == modeTC {
		return k.attachTC(dir, r, d)
	}
	return k.attachXDP(dir, r, mode)
}

// hook describes an attach point, XDP or TC, by the names of the programs to load for it.
type hook struct{ programs []string }

var (
	hookXDP = &hook{[]string{progXDPEntry, progXDPDispatch, progXDPServe}}
	hookTC  = &hook{[]string{progTCEntry, progTCDispatch, progTCServe, progTCIPEntry}}
)

func (a attachMode) hook() *hook {
	if a == modeTC {
		return hookTC
	}
	return hookXDP
}

// hooksOf returns the hooks that are in use according to the attach record.
func hooksOf(record *ebpf.Map) (hooks []*hook, err error) {
	for rail := range int(record.MaxEntries()) {
		d, err := readRecord(record, rail)
		if err != nil {
			return nil, err
		}
		if h := d.Attach.hook(); d.Attach != modeNone && !slices.Contains(hooks, h) {
			hooks = append(hooks, h)
		}
	}
	return hooks, nil
}

// withPrograms returns a copy of spec that contains only the named programs.
func withPrograms(spec *ebpf.CollectionSpec, programs ...string) *ebpf.CollectionSpec {
	subset := *spec
	subset.Programs = map[string]*ebpf.ProgramSpec{}
	for _, name := range programs {
		subset.Programs[name] = spec.Programs[name]
	}
	return &subset
}

// openHook loads and installs the programs of a hook. It is called only for hooks that are in use, because verifying
// the programs is a large part of the startup time.
func (k *Plane) openHook(h *hook) error {
	if slices.Contains(k.hooks, h) {
		return nil
	}
	spec := k.openSpec
	if spec == nil { // The device or the attach mode has changed since the daemon started.
		d, err := readRecord(k.record, 0)
		if err != nil {
			return err
		}
		if spec, err = k.spec(d.Frags == 1); err != nil {
			return err
		}
	}
	coll, err := loadPrograms(withPrograms(spec, h.programs...), k.coll.Maps)
	if err != nil {
		return err
	}
	defer coll.Close()
	for _, name := range h.programs {
		k.addProgram(name, coll.DetachProgram(name))
	}
	k.hooks = append(k.hooks, h)
	return k.installHook(h)
}

// installHooks points the tail calls of all loaded hooks at this daemon's programs. For the other hooks, it removes an
// earlier daemon's programs, which also releases that daemon's keys.
func (k *Plane) installHooks() error {
	for _, h := range []*hook{hookXDP, hookTC} {
		if slices.Contains(k.hooks, h) {
			if err := k.installHook(h); err != nil {
				return err
			}
			continue
		}
		calls := k.tailCallsOf(h)
		for _, call := range []tailCall{calls.dispatch, calls.logic} {
			if err := call.array.Delete(uint32(0)); err != nil && !errors.Is(err, ebpf.ErrKeyNotExist) {
				return fmt.Errorf("empty %v: %w", call.array, err)
			}
		}
	}
	return nil
}

// installHook points the tail calls of a hook at this daemon's programs.
func (k *Plane) installHook(h *hook) error {
	calls := k.tailCallsOf(h)
	for _, call := range []tailCall{calls.logic, calls.agent, calls.dispatch} { // Each callee precedes its caller.
		if err := call.array.Put(uint32(0), call.callee); err != nil {
			return fmt.Errorf("install program %v: %w", call.callee, err)
		}
	}
	return nil
}

const (
	// attachCheckInterval is how often attachments are checked if no notification or silence triggers a check.
	attachCheckInterval = 20 * time.Second
	// attachRecheckInterval replaces attachCheckInterval after a recent reattachment.
	attachRecheckInterval = time.Second
	// attachStableAfter is how long a program must stay attached for its next loss to count as a separate incident,
	// after which it is reattached immediately. An earlier loss suggests that another tool is fighting over the hook,
	// so the daemon backs off exponentially, up to maxReattachBackoff.
	attachStableAfter  = 10 * time.Second
	maxReattachBackoff = time.Minute
	// reattachWarningTime is how long the warning about a reattachment lasts.
	reattachWarningTime = 10 * time.Minute
)

// reattachState tracks the checks and reattachments of a rail's entry program.
type reattachState struct {
	checkedAt    rules.Time // the time of the last check
	reattachedAt rules.Time // the time of the last reattachment, or 0
	backoff      time.Duration
}

// maintainAttachments runs the checks that are due, and reattaches entry programs that were detached or are no longer
// first.
func (k *Plane) maintainAttachments(now rules.Time) {
	for _, r := range k.rails {
		every := attachCheckInterval
		if r.reattach.reattachedAt != 0 {
			every = attachRecheckInterval
		}
		if now.Since(r.reattach.checkedAt) >= every {
			r.reattach.checkedAt = now
			k.maintainAttachment(now, r)
		}
	}
}

// nextRepairAt returns when an outstanding problem must be checked again, or MaxTime if there is none.
func (k *Plane) nextRepairAt(now rules.Time) rules.Time {
	at := rules.MaxTime
	if k.recheckAt != 0 {
		at = k.recheckAt
	}
	for _, r := range k.rails {
		if state := &r.reattach; state.reattachedAt != 0 && now.Since(state.reattachedAt) < max(attachStableAfter, 2*state.backoff) {
			at = min(at, state.checkedAt.Add(attachRecheckInterval))
		}
	}
	return at
}

// checkAttachmentsNow checks every rail after a netlink notification or a silence.
func (k *Plane) checkAttachmentsNow() {
	for _, r := range k.rails {
		r.reattach.checkedAt = plane.Now()
		k.maintainAttachment(r.reattach.checkedAt, r)
	}
}

func (k *Plane) maintainAttachment(now rules.Time, r *railState) {
	cause := "attachment of rail " + strconv.Itoa(r.number)
	state := &r.reattach
	lost := r.handle.check(r.Link.Index)
	if lost == nil {
		if state.reattachedAt != 0 && now.Since(state.reattachedAt) >= reattachWarningTime {
			*state = reattachState{checkedAt: now}
			k.report.Warn(cause, nil)
		}
		return
	}
	if link, err := plane.FindLink(r.Link.Name); err != nil || link.Index != r.Link.Index {
		return // The device is gone, which refreshRails handles.
	}
	switch since := now.Since(state.reattachedAt); {
	case state.reattachedAt == 0 || since >= max(attachStableAfter, 2*state.backoff):
		state.backoff = 0
	case since < state.backoff:
		return
	default:
		state.backoff = min(max(time.Second, 2*state.backoff), maxReattachBackoff)
	}
	state.reattachedAt = now
	err := k.attachRail(k.report.About.PinDir, r)
	switch {
	case err != nil:
		err = fmt.Errorf("interface %s: %v, and reattaching failed: this node receives no heartbeats there, and may be removed: %w",
			r.Link.Name, lost, err)
	case state.backoff == 0:
		err = fmt.Errorf("interface %s: %v; it was reattached: configure the other tool that manages this hook to leave it in place",
			r.Link.Name, lost)
	default:
		err = fmt.Errorf("interface %s: %v, again after every reattachment: this node is missing heartbeats, and may be removed", r.Link.Name, lost)
	}
	k.report.Warn(cause, err)
}
