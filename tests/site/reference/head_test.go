package reference

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"rollcall/tests/must"
	"rollcall/view"
	"rollcall/view/publish"
)

// survivors lists the nodes other than the victim.
var survivors = []string{head, "cn001", "cn002"}

// rebootHeadDuringJob reboots the head node twice while a job runs on two nodes. The third node has left before the
// first reboot, and has crashed before the second.
func (s *site) rebootHeadDuringJob() {
	j := s.submitScript("reboot", scriptWith(`eval "$(rollcall run --script --restart 3 --min-nodes 1)"`), "", "--nodes=2 --exclude="+victim)
	j.awaitProgress(1)

	s.run(victim, "rollcall leave")
	s.rebootHeadWithout(view.Left)
	j.awaitProgress(1)
	s.run(victim, "rollcall join")
	s.awaitMembers(allNodes)

	s.powerOff(victim)
	s.awaitVictimDown()
	s.rebootHeadWithout(view.Gone)
	if report, _ := s.try(head, "rollcall check --critical 0 || echo exit code $?", nil); !crashAlert.MatchString(report) {
		s.Errorf("rollcall check does not report the crash of %s:\n%s", victim, report)
	}
	j.awaitProgress(1)

	must.Do(s, s.powerOn(victim))
	j.finish(0, "2")
	s.awaitAllNodes()
}

var crashAlert = regexp.MustCompile(`(?s)` + victim + `.*exit code 2$`)

// rebootHeadWithout reboots the head node while the victim is in the given state. Afterwards, all other nodes must know
// that state, and the head node must know when it began.
func (s *site) rebootHeadWithout(state view.State) {
	s.awaitVictim(state)
	before := s.victimEntry()
	s.reboot(head)
	s.awaitMembers(survivors)
	s.awaitVictim(state)
	// The head node may take the time from a group's leader, whose clock differs.
	const tolerance = 5 * time.Second
	if diff := cmp.Diff(before, s.victimEntry(), cmpopts.EquateApproxTime(tolerance)); diff != "" {
		s.Errorf("the reboot has changed the head node's entry for %s (-before +after):\n%s", victim, diff)
	}
}

// restoreHead follows "Restore the only head node". The snapshot is older than the head node's last reboot, so its
// record goes backward.
func (s *site) restoreHead() {
	snapshot := s.snapshotHead()
	stored := s.awaitMembers(allNodes)
	s.reboot(head)
	before := s.awaitMembers(allNodes)
	if !isNewer(before, stored) {
		s.Fatalf("the snapshot is not outdated: %s follows %s", numbersOf(before), numbersOf(stored))
	}

	s.powerOff(head)
	must.Do(s, os.Rename(snapshot, s.disk))
	must.Do(s, s.powerOn(head))
	s.run(head, "until rollcall status; do sleep 1; done; rollcall wait 'head1,cn[001-003]' alive -t 60s")
	after := s.awaitMembers(allNodes)
	if after.Instance <= before.Instance {
		s.Errorf("after the restore, %s follows %s", numbersOf(after), numbersOf(before))
	}

	// A frozen view would also be valid, so a crash must change it.
	s.awaitSlurm("idle")
	s.powerOff(victim)
	s.awaitVictim(view.Gone)
	if last := s.awaitMembers(survivors); !isNewer(last, after) {
		s.Errorf("after the crash, %s follows %s", numbersOf(last), numbersOf(after))
	}
	s.awaitVictimDown()
	must.Do(s, s.powerOn(victim))
	s.awaitAllNodes()
}

// snapshotHead copies the disk of the running head node as a hypervisor does, and returns the copy's path.
func (s *site) snapshotHead() string {
	snapshot := s.disk + ".snapshot"
	s.run(head, "fsfreeze --freeze /")
	defer s.run(head, "fsfreeze --unfreeze /")
	runOnHost(s.T, "cp", s.disk, snapshot)
	return snapshot
}

func isNewer(a, b publish.Document) bool {
	return a.Instance > b.Instance || (a.Instance == b.Instance && a.Epoch > b.Epoch)
}

func numbersOf(d publish.Document) string {
	return fmt.Sprintf("epoch %d of instance %d", d.Epoch, d.Instance)
}

// awaitMembers waits until the nodes have the same valid view, in which exactly they are alive. It returns that view.
func (s *site) awaitMembers(nodes []string) publish.Document {
	s.Helper()
	s.await(fmt.Sprintf("rollcall wait %s alive -t 60s >report", strings.Join(nodes, ",")), "")
	for deadline := time.Now().Add(timeout); time.Now().Before(deadline); time.Sleep(pollInterval) {
		own := query[publish.Document](s, head, "view")
		disagrees := func(node string) bool {
			d := query[publish.Document](s, node, "view")
			return !d.Valid || d.Instance != own.Instance || d.Epoch != own.Epoch || d.Hash != own.Hash
		}
		if len(own.Names(view.Alive)) == len(nodes) && !slices.ContainsFunc(nodes, disagrees) {
			s.note("%v agree on %s", nodes, numbersOf(own))
			return own
		}
	}
	s.Fatalf("%v do not agree after %v", nodes, timeout)
	return publish.Document{}
}

// awaitVictim waits until all other nodes show the victim in a state.
func (s *site) awaitVictim(state view.State) {
	s.Helper()
	s.runOn(survivors, fmt.Sprintf("rollcall wait %s %v -t 60s", victim, state))
	s.note("%v show %s as %v", survivors, victim, state)
}

// victimEntry returns what the head node knows of the victim.
func (s *site) victimEntry() publish.Member {
	s.Helper()
	for _, m := range query[publish.Document](s, head, "view").Members {
		if m.Name == victim {
			return publish.Member{State: m.State, Since: m.Since}
		}
	}
	s.Fatalf("the head node does not list %s", victim)
	return publish.Member{}
}
