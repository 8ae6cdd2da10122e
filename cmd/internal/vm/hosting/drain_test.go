package hosting

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"rollcall/cmd/internal/config"
	"rollcall/control/rules"
	"rollcall/control/virtual"
	"rollcall/tests/must"
	"rollcall/view/publish"
)

// drainRig runs the drainer of cn001, which has the VM db1, in a cluster of four hosts.
type drainRig struct {
	*testing.T
	drainInput
	drainer drainer
}

func newDrainRig(t *testing.T) *drainRig {
	r := &drainRig{T: t}
	r.config = &config.Config{Node: "cn001", Interfaces: []string{"ib0"}, Virtual: config.Virtual{Driver: config.DriverQEMU}}
	r.table, r.now, r.reports = new(virtual.Table), time.Now(), map[uint64]publish.MachineReport{1: {ID: 1, State: publish.MachineRuns}}
	for i := range 4 {
		r.hosts = append(r.hosts, virtual.Host{Home: virtual.Home{Name: fmt.Sprintf("cn%03d", i+1), Incarnation: 1}, CPUs: 8, Memory: 8 << 30})
	}
	r.give(virtual.Command{Kind: virtual.CommandCreate, Spec: &virtual.Spec{Name: "db", Count: 1, Kernel: "/vmlinuz", CPUs: 1, Memory: 1 << 30}})
	r.hosts[0].CPUs, r.hosts[0].Memory = 0, 0
	r.give(virtual.Command{Kind: virtual.CommandDrain, Names: "cn001"})
	return r
}

// give applies a command with the leader's checks.
func (r *drainRig) give(o virtual.Command) {
	r.Helper()
	next, err := r.table.Give(&o)
	must.Do(r, err)
	must.Do(r, errors.Join(r.table.Unneeded(&o, r.hosts), next.Stays(&o, r.hosts)))
	r.table = next.Place(r.hosts)
	r.table.Version++ // The leader does this for each table that it proposes.
}

func (r *drainRig) vm() *virtual.Machine { return &r.table.Clusters[0].Machines[0] }

// fail ends the VM's migration with the given cause. As on a real host, rollcall-vmd first reports only the reason, the
// table then ends the migration, and the outcome follows. The drainer runs after each of the first two steps.
func (r *drainRig) fail(cause publish.MigrationCause) {
	r.Helper()
	m := *r.vm()
	expectNoOrder := func() {
		r.Helper()
		if orders := r.drainer.next(&r.drainInput); len(orders) > 0 {
			r.Fatalf("the drain ordered %+v before it knew the outcome of the migration to %s", orders, m.Next)
		}
	}
	move := &publish.MachineMove{Ordered: m.Since, Why: m.Next + " " + string(cause)}
	migration := &publish.Migration{Ordered: m.Since, To: m.Next, Phase: publish.MigrationPreparing}
	r.reports[1] = publish.MachineReport{ID: 1, State: publish.MachineRuns, Move: move, Migration: migration}
	expectNoOrder()
	r.give(virtual.Command{Kind: virtual.CommandStay, Names: "db1", Host: "cn001", Version: m.Since})
	expectNoOrder()
	*migration = publish.Migration{Ordered: m.Since, To: m.Next, Outcome: publish.MigrationStayed, Cause: cause, Why: move.Why}
}

// failRound fails every migration that the drainer requests, and returns their destinations.
func (r *drainRig) failRound(cause publish.MigrationCause) (tried []string) {
	for len(tried) < 20 {
		o, ordered := r.drainer.next(&r.drainInput)[1]
		if !ordered {
			break
		}
		if why := r.drainer.reason(r.vm()); why != "" {
			r.Errorf("the drain reports %q although it is still trying", why)
		}
		r.give(o)
		r.drainer.confirm(1, o.To, nil)
		tried = append(tried, r.vm().Next)
		r.fail(cause)
	}
	return tried
}

// TestDrainTriesEveryHost checks which hosts a round tries for each cause of failure, and when the next round begins.
func TestDrainTriesEveryHost(t *testing.T) {
	for _, c := range []struct {
		cause publish.MigrationCause
		rails int
		want  string
		delay time.Duration
	}{
		{publish.MigrationRefused, 2, "cn002 cn003 cn004", drainRetryDelay},
		{publish.MigrationConnectionFailed, 1, "cn002 cn003 cn004", drainRetryDelay},
		{publish.MigrationConnectionFailed, 2, "cn002 cn002 cn003 cn003 cn004 cn004", drainRetryDelay},
		{publish.MigrationCanceled, 1, "cn002", drainRetryDelay},
		{publish.MigrationNotConverging, 1, "cn002", busyGuestRetryDelay},
	} {
		r := newDrainRig(t)
		r.config.Interfaces = make([]string, c.rails)
		tried := r.failRound(c.cause)
		if why := r.drainer.reason(r.vm()); strings.Join(tried, " ") != c.want || !strings.Contains(why, tried[len(tried)-1]+" "+string(c.cause)) {
			t.Errorf("%s: tried %v and reported %q, want %s", c.cause, tried, why, c.want)
		}
		r.now = r.now.Add(c.delay - time.Second)
		if early := r.failRound(c.cause); early != nil {
			t.Errorf("%s: tried %v again before the delay", c.cause, early)
		}
		r.now = r.now.Add(2 * time.Second)
		if again := r.failRound(c.cause); !slices.Equal(again, tried) {
			t.Errorf("%s: the next round tried %v, want %v", c.cause, again, tried)
		}
	}
}

// TestDrainReportsOnlyCurrentReasons checks that a drain ignores a failure from before it began, starts again after an
// operator's migration, and reports the leader's refusal.
func TestDrainReportsOnlyCurrentReasons(t *testing.T) {
	r := newDrainRig(t)
	move := virtual.Command{Kind: virtual.CommandMove, Names: "db1", To: "cn002"}
	r.give(move)
	r.fail(publish.MigrationNotConverging)
	r.drainer.reset() // The drain begins only now.
	if tried := r.failRound(publish.MigrationRefused); len(tried) != 3 {
		t.Errorf("after an earlier failure, the drain tried %v", tried)
	}
	r.give(move)
	r.fail(publish.MigrationTimedOut)
	if tried := r.failRound(publish.MigrationTimedOut); len(tried) != 2 || strings.Contains(r.drainer.reason(r.vm()), "refused") {
		t.Errorf("after an operator's migration, the drain tried %v and reports %q", tried, r.drainer.reason(r.vm()))
	}

	r = newDrainRig(t)
	r.drainer.confirm(1, r.drainer.next(&r.drainInput)[1].To, errors.New("too few founders"))
	if tried := r.failRound(publish.MigrationRefused); tried != nil || !strings.Contains(r.drainer.reason(r.vm()), "too few founders") {
		t.Errorf("after a refused order, the drain tried %v and reports %q", tried, r.drainer.reason(r.vm()))
	}
}

// TestMigrationWithoutVMDIsCanceled checks that the source cancels a migration that it cannot carry out, and that the
// destination of a handover does not.
func TestMigrationWithoutVMDIsCanceled(t *testing.T) {
	r, source, destination := newDrainRig(t), blockedMigrations{}, blockedMigrations{}
	check := func(b *blockedMigrations, node string, after time.Duration) []virtual.Command {
		return b.cancelCommands(r.table, node, false, r.reports, r.now.Add(after))
	}
	check(&source, "cn001", 0)
	r.give(virtual.Command{Kind: virtual.CommandMove, Names: "db1", To: "cn002"})
	if commands := check(&source, "cn001", time.Second); commands != nil {
		t.Errorf("a restart of rollcall-vmd caused %+v", commands)
	}
	if commands := check(&source, "cn001", time.Minute); len(commands) != 1 || commands[0].Kind != virtual.CommandStay ||
		commands[0].Version != r.vm().Since {
		t.Errorf("the source ordered %+v", commands)
	}
	r.give(virtual.Command{Kind: virtual.CommandMoved, Names: "db1", Host: "cn001", To: "cn002", Version: r.vm().Since})
	check(&destination, "cn002", 0)
	if commands := check(&destination, "cn002", time.Minute); commands != nil || !r.vm().Moving {
		t.Errorf("the destination ordered %+v for %+v", commands, r.vm())
	}
}

// TestStatusNamesMissingVMD checks the reason that a host without rollcall-vmd reports for its running VM.
func TestStatusNamesMissingVMD(t *testing.T) {
	s := newTestHosting(t)
	r := publish.MachineReport{State: publish.MachineRuns, Move: &publish.MachineMove{Why: "an old reason"}}
	s.explainStays(s.Table(), &s.Table().Clusters[0].Machines[0], &r, false)
	if r.Move.Why != "rollcall-vmd is not running on cn001" {
		t.Errorf("got %+v", r.Move)
	}
}

// TestCancelSparesHandover checks for which reports an operator's request cancels a migration.
func TestCancelSparesHandover(t *testing.T) {
	r := newDrainRig(t)
	r.give(virtual.Command{Kind: virtual.CommandMove, Names: "db1", To: "cn002"})
	for name, c := range map[string]struct {
		report publish.MachineReport
		want   int
	}{
		"copying":        {publish.MachineReport{Migration: &publish.Migration{Ordered: r.vm().Since, Phase: publish.MigrationCopying}}, 1},
		"about to begin": {publish.MachineReport{State: publish.MachineRuns}, 1},
		"resuming":       {publish.MachineReport{Migration: &publish.Migration{Ordered: r.vm().Since - 1, Phase: publish.MigrationResuming}}, 0},
		"no report":      {},
	} {
		if commands := cancelCommands(r.table, []string{"db"}, map[uint64]publish.MachineReport{1: c.report}); len(commands) != c.want {
			t.Errorf("%s: got %+v", name, commands)
		}
	}
}

// TestMigrationAddressesCoverAllRails also checks that a configured RPC address is the only one.
func TestMigrationAddressesCoverAllRails(t *testing.T) {
	s := newTestHosting(t)
	s.Config.Virtual.Port = 7748
	peer := &s.RosterEntry("cn002").Peer
	peer.Rails = []rules.Endpoint{{UDP: netip.MustParseAddrPort("192.0.2.2:7747")}, {}, {UDP: netip.MustParseAddrPort("198.51.100.2:7747")}}
	for rpc, want := range map[string]string{"192.0.2.2:7747": "192.0.2.2:7748 198.51.100.2:7748", "203.0.113.2:7747": "203.0.113.2:7748"} {
		peer.RPC = rpc
		if got := strings.Join(s.migrationAddresses("cn002"), " "); got != want {
			t.Errorf("with the RPC address %s: got %s, want %s", rpc, got, want)
		}
	}
}

// TestDrainWaitsForPausedGuest checks that a drain orders no migration until the source has resumed the guest of the
// previous one. The source would otherwise discard its copy of a VM without an image.
func TestDrainWaitsForPausedGuest(t *testing.T) {
	r := newDrainRig(t)
	r.reports[1] = publish.MachineReport{ID: 1, State: publish.MachinePaused, Migration: &publish.Migration{Phase: publish.MigrationHandover}}
	if orders := r.drainer.next(&r.drainInput); len(orders) > 0 {
		t.Errorf("the drain ordered %+v", orders)
	}
}

// TestDrainExplainsMigrationWithoutOutcome covers a QEMU that does not answer. rollcall-vmd then cannot end the
// migration, and repeats its report without an outcome.
func TestDrainExplainsMigrationWithoutOutcome(t *testing.T) {
	r := newDrainRig(t)
	o := r.drainer.next(&r.drainInput)[1]
	r.give(o)
	r.drainer.confirm(1, o.To, nil)
	m := *r.vm()
	r.reports[1] = publish.MachineReport{
		ID: 1, State: publish.MachineRuns, Move: &publish.MachineMove{Ordered: m.Since, Over: r.now, Why: "QEMU does not answer"},
		Migration: &publish.Migration{Ordered: m.Since, To: m.Next, Phase: publish.MigrationPreparing},
	}
	r.give(virtual.Command{Kind: virtual.CommandStay, Names: "db1", Host: "cn001", Version: m.Since})
	for range 3600 {
		r.now = r.now.Add(time.Second)
		if len(r.drainer.next(&r.drainInput)) > 0 || r.drainer.reason(r.vm()) != "" {
			return
		}
	}
	t.Error("after an hour, the drain has neither tried again nor given a reason")
}
