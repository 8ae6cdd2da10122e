package kernel

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/cilium/ebpf"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
)

// Names of the pins that hold a door where it is. One of TC hangs by a link where the kernel has tcx, else by a
// filter, whose program is pinned so that it is known again. The record calls both TC: versions that know of no link
// hang in their filter behind it, and what they unpin is gone.
const (
	pinXDPLink = "rc_xdp_link"
	pinTCXLink = "rc_tcx_link"
	pinTCDoor  = progTCDoor
)

// pinOf names the pin of a rail's door.
func pinOf(name string, rail int) string {
	if rail == 0 {
		return name
	}
	return fmt.Sprintf("%s_%d", name, rail)
}

// attach hangs in a door at each rail's interface, after it took off those at interfaces that are of
// no rail any more, or of another one.
func (k *Plane) attach(dir string) error {
	for rail := range rules.RailsMax {
		d, err := readDoor(k.door, rail)
		if err != nil {
			return err
		}
		if d.Attach == attachedNot || rail < len(k.rails) && int(d.Ifindex) == k.rails[rail].Link.Index {
			continue
		}
		if err := errors.Join(removeDoor(dir, rail, &d), writeDoor(k.door, rail, d)); err != nil {
			return err
		}
	}
	known, err := doorsNumbers(dir)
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

// attachRail hangs in the door of a rail: the first way that works of those the options allow. A door
// that hangs already stays as it is, since hanging it in anew resets the queues of many devices.
func (k *Plane) attachRail(dir string, r *ownRail) error {
	d, err := readDoor(k.door, r.number)
	if err != nil {
		return err
	}
	ways, err := attachmentsFor(&r.Link, &k.opt)
	if err != nil {
		return err
	}
	if at := slices.Index(ways, d.Attach); at >= 0 {
		r.held.open(dir, r.number, d)
		if r.held.misses(r.Link.Index) == nil {
			k.settle(dir, r, &d)
			if r.outdated || r.mayHaveEthernetDoor(dir) {
				if err := k.renew(dir, r, &d); err != nil {
					return err
				}
				r.outdated = false
			}
			k.attached(r, d.Attach)
			return nil
		}
		ways = append([]attachment{d.Attach}, slices.Delete(ways, at, at+1)...) // what worked is tried first
	}
	r.refused = nil
	var refused []error
	for _, way := range ways {
		err := k.hang(dir, r, &d, way)
		if err == nil {
			k.attached(r, way)
			return nil
		}
		err = fmt.Errorf("%s: %w", way, err)
		refused = append(refused, err)
		r.refused = append(r.refused, r.says(err))
	}
	k.attached(r, attachedNot)
	return fmt.Errorf("attach to interface %s: %w", r.Link.Name, errors.Join(refused...))
}

// attached describes the door that hangs.
func (k *Plane) attached(r *ownRail, way attachment) {
	k.report.Change(func(about *plane.Description) {
		about.Rails[r.number].Attach = way.String()
		about.Attach = about.Rails[0].Attach
		about.Refused = nil
		for _, r := range k.rails {
			about.Refused = append(about.Refused, r.refused...)
		}
	})
	k.mindReplies(r)
}

// mindReplies warns while those of native XDP are lost: it was asked for where they are, or the other end of a veth
// pair has lost its program since.
func (k *Plane) mindReplies(r *ownRail) {
	var lost error
	if k.report.About.Rails[r.number].Attach == plane.AttachNative && r.Link.Kind == "veth" {
		lost = vethReplies(r.Link.Name)
	}
	k.report.Warn("replies of rail "+strconv.Itoa(r.number), lost)
}

// hang attaches in one way, in the place of what hung there. The record is written first, so that whatever a
// crash leaves hanging is found.
func (k *Plane) hang(dir string, r *ownRail, d *door, way attachment) error {
	if d.Attach != way && d.Attach != attachedNot {
		if err := removeDoor(dir, r.number, d); err != nil {
			return err
		}
	}
	if way == attachedNative && k.opt.Attach == plane.AttachAuto {
		if err := nativeHarms(&r.Link); err != nil {
			return err
		}
	}
	if err := k.openHook(way.hook()); err != nil {
		return err
	}
	if err := k.evict(r); err != nil {
		return err
	}
	d.Ifindex, d.Attach = uint32(r.Link.Index), way
	if err := writeDoor(k.door, r.number, *d); err != nil {
		return err
	}
	var err error
	if way == attachedTC {
		err = k.hangTC(dir, r, d)
	} else {
		err = k.hangXDP(dir, r, way)
	}
	if err != nil {
		err = errors.Join(err, removeDoor(dir, r.number, d))
	}
	return errors.Join(err, writeDoor(k.door, r.number, *d))
}

// hook is where doors hang, with what serves the frames that come by them.
type hook struct {
	programs            []string // the door, what is behind it, the frame logic, then doors for other link layers
	progs, agent, logic string   // the arrays by which they call each other
}

var (
	hookXDP = &hook{[]string{progXDPDoor, progXDPEnter, progXDPServe}, mapXDPProgs, mapXDPAgent, mapXDPLogic}
	hookTC  = &hook{[]string{progTCDoor, progTCEnter, progTCServe, progTCIPDoor}, mapTCProgs, mapTCAgent, mapTCLogic}
)

func (a attachment) hook() *hook {
	if a == attachedTC {
		return hookTC
	}
	return hookXDP
}

// hooksOf are those where the record says that doors hang.
func hooksOf(record *ebpf.Map) (hooks []*hook, err error) {
	for rail := range int(record.MaxEntries()) {
		d, err := readDoor(record, rail)
		if err != nil {
			return nil, err
		}
		if h := d.Attach.hook(); d.Attach != attachedNot && !slices.Contains(hooks, h) {
			hooks = append(hooks, h)
		}
	}
	return hooks, nil
}

// only is a collection with some of its programs.
func only(spec *ebpf.CollectionSpec, programs ...string) *ebpf.CollectionSpec {
	some := *spec
	some.Programs = map[string]*ebpf.ProgramSpec{}
	for _, name := range programs {
		some.Programs[name] = spec.Programs[name]
	}
	return &some
}

// openHook makes a hook ready for doors. The kernel verifies the programs for that, which is a good part of a start:
// those of a hook where no door hangs are not loaded.
func (k *Plane) openHook(h *hook) error {
	if slices.Contains(k.hooks, h) {
		return nil
	}
	spec := k.carries
	if spec == nil { // another device, or way to attach, than when the daemon began
		d, err := readDoor(k.door, 0)
		if err != nil {
			return err
		}
		if spec, err = k.spec(d.Frags == 1); err != nil {
			return err
		}
	}
	coll, err := loadPrograms(only(spec, h.programs...), k.coll.Maps)
	if err != nil {
		return err
	}
	defer coll.Close()
	maps.Copy(k.coll.Programs, coll.Programs)
	clear(coll.Programs)
	k.hooks = append(k.hooks, h)
	return k.enter(h)
}

// enterHooks makes all doors lead to the programs loaded. Where none hangs, those of an earlier daemon end, and with
// them the keys that they had.
func (k *Plane) enterHooks() error {
	for _, h := range []*hook{hookXDP, hookTC} {
		if slices.Contains(k.hooks, h) {
			if err := k.enter(h); err != nil {
				return err
			}
			continue
		}
		for _, array := range []string{h.progs, h.logic} {
			if err := k.coll.Maps[array].Delete(uint32(0)); err != nil && !errors.Is(err, ebpf.ErrKeyNotExist) {
				return fmt.Errorf("empty %s: %w", array, err)
			}
		}
	}
	return nil
}

// enter makes the doors of a hook lead to the programs loaded.
func (k *Plane) enter(h *hook) error {
	enter, serve := h.programs[1], h.programs[2]
	// What is called, before who calls.
	for _, to := range []struct{ array, program string }{{h.logic, serve}, {h.agent, serve}, {h.progs, enter}} {
		if err := k.coll.Maps[to.array].Put(uint32(0), k.coll.Programs[to.program]); err != nil {
			return fmt.Errorf("put %s in its place: %w", to.program, err)
		}
	}
	return nil
}

const (
	// lookAfterDoors is how often doors are looked at where neither an event nor silence calls for it.
	lookAfterDoors = 20 * time.Second
	// doorsInDoubt is how often where one had to be hung in again of late.
	doorsInDoubt = time.Second
	// doorHolds is how long a door must have hung for its loss to be one of its own, and not the next move of somebody
	// who wants us gone: then it is hung in again at once, else after a pause that doubles each time, up to doorPause.
	doorHolds = 10 * time.Second
	doorPause = time.Minute
	// doorTold is for how long a warning tells that a door had to be hung in again.
	doorTold = 10 * time.Minute
)

// keeping is what a rail's door had to go through.
type keeping struct {
	looked rules.Time // at it last
	hung   rules.Time // in again last
	pause  time.Duration
}

// keepDoors looks whether all frames still come by the doors, and hangs in again what somebody took off or overtook.
func (k *Plane) keepDoors(now rules.Time) {
	for _, r := range k.rails {
		every := lookAfterDoors
		if r.kept.hung != 0 {
			every = doorsInDoubt
		}
		if now.Since(r.kept.looked) >= every {
			r.kept.looked = now
			k.keepDoor(now, r)
		}
	}
}

// mendAt is when to look again at what is not as it should be, whether or not anything happens; MaxTime: all is well.
func (k *Plane) mendAt(now rules.Time) rules.Time {
	at := rules.MaxTime
	if k.healAt != 0 {
		at = k.healAt
	}
	if k.unwatched != [rules.Places]bool{} {
		at = min(at, now.Add(plane.LookAgain))
	}
	for _, r := range k.rails {
		if kept := &r.kept; kept.hung != 0 && now.Since(kept.hung) < max(doorHolds, 2*kept.pause) {
			at = min(at, kept.looked.Add(doorsInDoubt))
		}
	}
	return at
}

// doubtDoors has the doors looked at soon, whenever that was done last.
func (k *Plane) doubtDoors() {
	for _, r := range k.rails {
		r.kept.looked = 0
	}
}

// lookAtDoors is for when the kernel told that something has changed.
func (k *Plane) lookAtDoors() {
	k.doubtDoors()
	k.keepDoors(k.Now())
	for _, r := range k.rails {
		k.mindReplies(r)
	}
}

func (k *Plane) keepDoor(now rules.Time, r *ownRail) {
	cause := "door of rail " + strconv.Itoa(r.number)
	kept := &r.kept
	lost := r.held.misses(r.Link.Index)
	if lost == nil {
		if kept.hung != 0 && now.Since(kept.hung) >= doorTold {
			*kept = keeping{looked: now}
			k.report.Warn(cause, nil)
		}
		return
	}
	if link, err := plane.FindLink(r.Link.Name); err != nil || link.Index != r.Link.Index {
		return // gone with its device: see heal
	}
	switch since := now.Since(kept.hung); {
	case kept.hung == 0 || since >= max(doorHolds, 2*kept.pause):
		kept.pause = 0
	case since < kept.pause:
		return
	default:
		kept.pause = min(max(time.Second, 2*kept.pause), doorPause)
	}
	kept.hung = now
	err := k.attachRail(k.report.About.PinDir, r)
	switch {
	case err != nil:
		err = fmt.Errorf("interface %s: %v, and it cannot be hung in again: this node hears no frames there, and may be removed: %w", r.Link.Name, lost, err)
	case kept.pause == 0:
		err = fmt.Errorf("interface %s: %v; it was hung in again: have whoever manages that hook too leave it alone", r.Link.Name, lost)
	default:
		err = fmt.Errorf("interface %s: %v, as often as it is hung in again: this node hears no frames meanwhile, and may be removed", r.Link.Name, lost)
	}
	k.report.Warn(cause, err)
}
