package kernel

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"
	"unsafe"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/dataplane/planetest"
	"rollcall/dataplane/wire"
	"rollcall/tests/must"
)

// TestDifferential feeds the same random frames, operations and daemon writes to the BPF programs and to package
// control/rules. After each step it compares the verdict, the reply, the state, the counters and the wakes. To repeat a
// run, set ROLLCALL_SEED to the printed number. ROLLCALL_STEPS sets the number of frames per entry program.
func TestDifferential(t *testing.T) {
	must.Suite(t, "long")
	const allSteps = 550_000
	steps := int(fromEnvironment(t, "ROLLCALL_STEPS", allSteps))
	seed := uint64(time.Now().UnixNano())
	if steps < allSteps { // With some seeds, a shorter run misses a rare outcome that coverage requires.
		seed = 1
	}
	testDifferential(t, fromEnvironment(t, "ROLLCALL_SEED", seed), steps)
}

// TestShortDifferential lets `make test` notice a rule that differs between the two languages.
func TestShortDifferential(t *testing.T) { testDifferential(t, 1, 20_000) }

func testDifferential(t *testing.T, seed uint64, steps int) {
	planetest.NeedBPF(t)
	for i, entry := range testEntries {
		t.Run(entry.name, func(t *testing.T) {
			t.Parallel()
			t.Logf("ROLLCALL_SEED=%d ROLLCALL_STEPS=%d", seed, steps)
			d := newDifferential(openTestKernel(t), i, seed)
			for d.frames < steps {
				d.step()
			}
			d.compareMembers()
			d.coverage(steps)
		})
	}
}

func fromEnvironment(t *testing.T, name string, otherwise uint64) uint64 {
	s := os.Getenv(name)
	if s == "" {
		return otherwise
	}
	n, err := strconv.ParseUint(s, 10, 64)
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	return n
}

// differential drives the BPF programs and their Go model side by side.
type differential struct {
	*testKernel
	generator
	entryIndex int
	frames     int
	heartbeats int
	ownVotes   int                          // the heartbeats to which the leader's own reply was counted
	woken      rules.Wake                   // every wake reason seen so far
	previous   [rules.Places]rules.Register // the kernel's registers after the previous step
	input      any                          // the current input, for failure messages
}

func newDifferential(k *testKernel, entryIndex int, seed uint64) *differential {
	d := &differential{testKernel: k, entryIndex: entryIndex}
	d.rng = rand.New(rand.NewPCG(seed, uint64(entryIndex)))
	d.model = &model{isTC: testEntries[entryIndex].name == "tc"}
	d.changeRails()
	d.now = rules.Time(1 << 40)
	return d
}

func (d *differential) step() {
	d.advanceTime()
	d.setTime(d.now)
	if d.rng.IntN(256) == 0 {
		d.changeRails()
	}
	switch n := d.rng.IntN(100); {
	case n < 76:
		d.packet()
	case n < 80:
		d.localRequest()
	case n < 86:
		d.heartbeat()
	case n < 94:
		d.applyCommand()
	default:
		d.daemon()
	}
	d.compare()
	if d.rng.IntN(4096) == 0 {
		d.compareMembers()
	}
}

// changeRails gives both implementations a new list of rails.
func (d *differential) changeRails() {
	d.rails = d.someRails()
	d.setRails(d.rails)
}

// packet passes one packet to both implementations.
func (d *differential) packet() {
	b := d.aPacket()
	if f := find(b); f.ours && len(b) >= f.carrier.at()+4 && d.chance(1) {
		binary.BigEndian.PutUint32(b[f.carrier.at():], plane.DatagramMagic)
	}
	d.input = b
	d.frames++
	verdict, want := d.serve(d.now, b)
	entry := testEntries[d.entryIndex]
	action, out := d.run(entry.program, b)
	if want := [...]uint32{passed: entry.pass, dropped: entry.drop, sent: entry.send}[verdict]; action != want {
		d.fatalf("the BPF program returned %d, want %d", action, want)
	}
	if !bytes.Equal(out, want) {
		d.fatalf("bytes (-want +got):\n%s", cmp.Diff(want, out))
	}
	d.compareEvent()
}

func (d *differential) compareEvent() {
	d.woken |= d.model.event.wake
	if d.model.event.wake == 0 {
		if e, ok := d.testKernel.event(0); ok {
			d.fatalf("the BPF program unexpectedly woke the daemon: %+v", e)
		}
		return
	}
	if e, _ := d.testKernel.event(time.Second); e != d.model.event {
		d.fatalf("event %+v, want %+v", e, d.model.event)
	}
}

// localRequest makes both implementations deliver one of the node's own requests to its register and tally.
func (d *differential) localRequest() {
	i := d.anIndex()
	r, t := &d.registers[i], &d.tallies[i/2]
	f := d.aRequest(i)
	if d.chance(80) {
		f.From, f.Ballot, f.Round = r.Slot, t.Ballot, t.Round
	}
	asked := wire.AppendFrame(nil, &f, &testKeys)
	d.input = f
	f.Sent = d.now
	want := rules.Deliver(d.now, r, t, f)
	reason, wake, out := d.deliver(i, asked)
	if reason != want.Reason || wake != want.Wake {
		d.fatalf("delivered: %v, wake %b; want %v, wake %b", reason, wake, want.Reason, want.Wake)
	}
	if frame := wire.AppendFrame(nil, &f, &testKeys); !bytes.Equal(out, frame) {
		d.fatalf("frame to send (-want +got):\n%s", cmp.Diff(frame, out))
	}
	d.compareMember(i/2, r.Slot)
}

// heartbeat makes both implementations build the next heartbeat, usually with a live daemon.
func (d *differential) heartbeat() {
	i := d.anIndex()
	r, t := &d.registers[i], &d.tallies[i/2]
	if d.chance(70) {
		r.DaemonAt = d.now
		d.register(i).DaemonAt = d.now
	}
	if d.chance(10) { // No run of heartbeats is long enough to reach the end of the history.
		t.Attended = t.Round - uint64(62+d.rng.IntN(4))
		d.tally(i / 2).Attended = t.Attended
	}
	if due := t.Due(); due > d.now && due < d.now+1<<40 && d.chance(80) {
		d.now = max(due, 50_000) + rules.Time(d.rng.IntN(100_000)) - 50_000
		d.setTime(d.now)
	}
	d.input = "beat"
	f, to, wake, sent := t.Heartbeat(d.now, r, d.above(i))
	back, out := d.testKernel.heartbeat(i)
	if sent != (back.sent == 1) || wake != rules.Wake(back.wake) {
		d.fatalf("heartbeat: sent %d, wake %b; want %v, wake %b", back.sent, back.wake, sent, wake)
	}
	d.woken |= wake
	if sent {
		d.heartbeats++
		if t.Heard[r.Slot%rules.Slots].ReplyAt == d.now {
			d.ownVotes++
		}
		if frame := wire.AppendFrame(nil, &f, &testKeys); !bytes.Equal(out, frame) || back.to != to {
			d.fatalf("heartbeat to %v, want %v (-want +got):\n%s", back.to, to, cmp.Diff(frame, out))
		}
	}
	d.compareTally(i / 2)
	d.compareMember(i/2, r.Slot)
}

// above returns the register of the group's leader at the next level, or nil at the top level.
func (d *differential) above(i int) *rules.Register {
	if up := (i/2 + 1) * 2; up < len(d.registers) {
		return &d.registers[up]
	}
	return nil
}

func (d *differential) applyCommand() {
	i := d.anIndex()
	c := d.anOperation(i)
	d.input = c
	rules.Apply(&c, &d.registers[i], &d.tallies[i/2])
	d.operation(i, &c)
	d.compareTally(i / 2)
}

// daemon writes the fields that only the daemon writes.
func (d *differential) daemon() {
	i, level, slot := d.anIndex(), d.rng.IntN(4), d.aSlot()%rules.Slots
	d.input = "daemon"
	own, kernel := &d.registers[i], d.register(i)
	switch d.rng.IntN(4) {
	case 3: // The daemon exits or starts. This is rare, because it is slow in the kernel.
		if d.chance(1) {
			d.toggleDaemon()
		}
	case 0:
		own.DaemonAt, own.Health = d.now-rules.Time(d.rng.IntN(3)*1_234_567),
			rules.DaemonHealth(uint16(d.rng.IntN(9)), time.Duration(d.rng.IntN(3))*time.Millisecond)
		kernel.DaemonAt, kernel.Health = own.DaemonAt, own.Health
	case 1:
		listed := incarnationOf(int(slot))
		if d.chance(30) { // The roster lists this node, so that its own votes count.
			level, slot, listed = i/2, own.Slot%rules.Slots, own.Incarnation
		}
		m := &d.tallies[level].Members[slot]
		m.Expected = pick(d.rng, m.Expected, 0, listed, incarnationOf(int(slot)+1))
		m.State, m.Name[0] = uint32(d.rng.IntN(5)), byte(d.rng.IntN(99))
		to := d.member(level, int(slot))
		to.Expected, to.State, to.Name = m.Expected, m.State, m.Name
	case 2: // Freeze or restore the register, as during a migration.
		if own.State == rules.RegisterFrozen {
			own.State = d.thawed[i]
		} else if d.chance(30) {
			d.thawed[i], own.State = own.State, rules.RegisterFrozen
		}
		kernel.State, d.previous[i].State = own.State, own.State
	}
}

// toggleDaemon simulates the daemon's exit, or the start of a new daemon.
func (d *differential) toggleDaemon() {
	d.model.orphaned ^= 1
	hook := strings.TrimSuffix(testEntries[d.entryIndex].program, "door")
	if d.model.orphaned == 0 {
		d.put(hook+"agent", 0, d.coll.Programs[hook+"serve"])
	} else if err := d.coll.Maps[hook+"agent"].Delete(uint32(0)); err != nil {
		d.fatalf("empty %sagent: %v", hook, err)
	}
}

// memory returns the bytes of a struct after its version field.
func memory[T any](v *T) []byte {
	return unsafe.Slice((*byte)(unsafe.Pointer(v)), unsafe.Sizeof(*v))[4:]
}

func same[T any](d *differential, what string, index int, want, got *T) {
	if version := *(*uint32)(unsafe.Pointer(got)); version%2 != 0 {
		d.fatalf("%s %d: version %d is odd", what, index, version)
	}
	if !bytes.Equal(memory(want), memory(got)) {
		d.fatalf("%s %d (-want +got):\n%s", what, index, cmp.Diff(*want, *got, cmpopts.IgnoreFields(*want, "Version"),
			cmpopts.IgnoreUnexported(*want)))
	}
}

// checkLocks checks that the last step took a register's major lock if it changed which view is valid, and one of the
// locks if it accepted a heartbeat.
func (d *differential) checkLocks(i int, r *rules.Register) {
	old := &d.previous[i]
	isMajor := old.State != r.State || old.Incarnation != r.Incarnation || old.Instance != r.Instance ||
		old.Committed != r.Committed || old.Epoch != r.Epoch || old.EpochDigest != r.EpochDigest
	isMinor := old.HeartbeatRound != r.HeartbeatRound || old.LeaseUntil != r.LeaseUntil || old.Promised != r.Promised || old.Rosters != r.Rosters
	if minor := *plane.MinorVersion(r); minor%2 != 0 || old.Version == r.Version && (isMajor || isMinor && minor == *plane.MinorVersion(old)) {
		d.fatalf("register %d was written without the right lock, or has an odd minor version (%d):\n%+v\n%+v", i, minor, *old, *r)
	}
	*old = *r
}

func (d *differential) compare() {
	for i := range d.registers {
		got := *d.register(i)
		d.checkLocks(i, &got)
		*plane.MinorVersion(&got) = 0
		same(d, "register", i, &d.registers[i], &got)
	}
	for i := range d.tallies {
		same(d, "asking", i, &d.tallies[i].Asking, &d.tally(i).Asking)
	}
	if d.model.stats != *d.counters() {
		d.fatalf("counters (-want +got):\n%s", cmp.Diff(d.model.stats, *d.counters()))
	}
	d.compareMember(d.lastLevel, d.lastFrom)
}

// compareTally compares the reply history of all slots.
func (d *differential) compareTally(level int) {
	if got := d.tally(level); got.Heard != d.tallies[level].Heard {
		d.fatalf("heard (-want +got):\n%s", cmp.Diff(d.tallies[level].Heard, got.Heard))
	}
}

func (d *differential) compareMember(level int, slot uint16) {
	if slot < rules.Slots && level < len(d.tallies) {
		if want, got := d.tallies[level].Heard[slot], d.tally(level).Heard[slot]; want != got {
			d.fatalf("heard from %d (-want +got):\n%s", slot, cmp.Diff(want, got))
		}
		same(d, "member", level*rules.Slots+int(slot), &d.tallies[level].Members[slot], d.member(level, int(slot)))
		if want, got := &d.relays[level][slot], d.relay(level, int(slot)); *want != *got {
			d.fatalf("relay record of %d.%d (-want +got):\n%s", level, slot, cmp.Diff(*want, *got))
		}
	}
}

func (d *differential) compareMembers() {
	for level := range d.tallies {
		d.compareTally(level)
		for slot := range uint16(rules.Slots) {
			d.compareMember(level, slot)
		}
	}
}

func (d *differential) fatalf(format string, args ...any) {
	d.Helper()
	d.Logf("after %d frames, with input %+v", d.frames, d.input)
	d.Fatalf(format, args...)
}

// coverage fails the test if some outcome or wake reason was too rare for the comparison to be meaningful.
func (d *differential) coverage(steps int) {
	d.Logf("%d heartbeats, %d with the leader's own reply", d.heartbeats, d.ownVotes)
	for why := rules.ReasonNone + 1; why < rules.Reasons; why++ {
		if n := d.model.stats[why]; n < uint64(steps/2000) {
			d.Errorf("only %d of %d frames were %v", n, d.frames, why)
		}
	}
	if d.heartbeats < steps/1000 {
		d.Errorf("only %d heartbeats were sent", d.heartbeats)
	}
	if d.ownVotes < steps/50_000 {
		d.Errorf("the leader's own reply was counted for only %d of %d heartbeats", d.ownVotes, d.heartbeats)
	}
	if all := rules.WakeNews<<1 - 1; d.woken|rules.WakeSilent != all {
		d.Errorf("saw only the wake reasons %b, want %b", d.woken|rules.WakeSilent, all)
	}
}
