package cli

import (
	"context"
	"slices"
	"strings"
	"testing"

	"rollcall/cmd/internal/daemon/apiserver"
	"rollcall/view"
	"rollcall/view/publish"
)

// silentGroup is a fake daemon whose group does not answer an inquiry.
type silentGroup struct{ *fake }

func (f *fake) Inquiring(context.Context) apiserver.Source {
	if f.isGroupSilent.Load() {
		return silentGroup{f}
	}
	if f.isQuarantining.Load() {
		return quarantiningGroup{f}
	}
	return f
}

func (s silentGroup) View() publish.Document {
	d := s.fake.View()
	d.UnansweredGroups = []uint16{0}
	return d
}

func (s silentGroup) Tree(ctx context.Context) publish.TreeDocument {
	d := s.fake.Tree(ctx)
	d.UnansweredGroups = []uint16{0}
	return d
}

func (s silentGroup) Group(ctx context.Context, which string) (publish.GroupDocument, error) {
	d, err := s.fake.Group(ctx, which)
	d.Unanswered = true
	return d, err
}

func (s silentGroup) Node(ctx context.Context, name string) (publish.NodeDocument, bool) {
	d, found := s.fake.Node(ctx, name)
	d.Unanswered = true
	return d, found
}

// Commands that may run on all nodes at once, or for days, must not ask the groups.
func TestCommandsSayIfAGroupDidNotAnswer(t *testing.T) {
	f := start(t)
	f.isGroupSilent.Store(true)
	for command, want := range map[string]string{
		"view": "cn[001-004]", "view -s quarantined -w cn003": "cn003", "tree": "rack0", "group rack1": "rack1",
		"node cn002": "the group of cn002", "why cn002": "the group of cn002",
		"wait cn001 alive": "", "wait cn004 gone": "", "check": "",
	} {
		r := invoke(t.Context(), f.socket, strings.Fields(command)...)
		note, _, _ := strings.Cut(strings.TrimPrefix(r.errors, "no daemon answered for "), ", so ")
		if r.code != exitOK || note != want {
			t.Errorf("%s: want exit code 0 and a note about %q, got:\n%v", command, want, r)
		}
	}
}

// A group in which no daemon runs stays in the view, because its kernels answer.
func TestWaitDoesNotTakeASilentGroupForAlive(t *testing.T) {
	f := start(t)
	f.isGroupSilent.Store(true)
	for _, command := range []string{"wait cn003 alive -t 1s", "wait --any cn[003-004] alive -t 1s"} {
		r := invoke(t.Context(), f.socket, strings.Fields(command)...)
		if r.code != exitTimeout || !strings.HasPrefix(r.errors, "no daemon answered for cn") || !strings.Contains(r.errors, "cn003 unknown") {
			t.Errorf("%s: want a timeout that names the silent nodes, got:\n%v", command, r)
		}
	}
}

// quarantiningGroup is a fake daemon whose group reports that it has quarantined cn004.
type quarantiningGroup struct{ *fake }

func (q quarantiningGroup) View() publish.Document {
	d := q.fake.View()
	d.Members = slices.Clone(d.Members)
	d.Members[slices.IndexFunc(d.Members, func(m publish.Member) bool { return m.Name == "cn004" })].State = view.Quarantined
	return d
}

func TestSlurmStatusAsksTheGroups(t *testing.T) {
	f, slurm := start(t), startSlurm(t)
	slurm.write(t, "node", node("cn003", slurm.answers, "IDLE")+node("cn004", slurm.silent, "IDLE"))
	f.isQuarantining.Store(true)
	if r := invoke(t.Context(), f.socket, "slurm", "status", slurm.config()); !strings.Contains(r.String(), " quarantined ") {
		t.Errorf("want the state that the group reports, got:\n%v", r)
	}
	f.isGroupSilent.Store(true)
	if r := invoke(t.Context(), f.socket, "slurm", "status", slurm.config()); !strings.HasPrefix(r.errors, "no daemon answered for cn004,") {
		t.Errorf("want a note about cn004, got:\n%v", r)
	}
}
