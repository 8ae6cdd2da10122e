package cli

import (
	"context"
	"strings"
	"testing"

	"rollcall/view/publish"
)

// silentGroup is a fake daemon whose group does not answer an inquiry.
type silentGroup struct{ *fake }

func (f *fake) Inquiring(context.Context) publish.Source {
	if f.isGroupSilent.Load() {
		return silentGroup{f}
	}
	return f
}

func (s silentGroup) View() publish.Document {
	d := s.fake.View()
	d.UnansweredGroups = []uint16{0}
	if s.isGroupOlder.Load() {
		d.OlderGroups = d.UnansweredGroups
	}
	return d
}

func (s silentGroup) Tree(ctx context.Context) publish.TreeDocument {
	d := s.fake.Tree(ctx)
	d.UnansweredGroups = []uint16{0}
	if s.isGroupOlder.Load() {
		d.OlderGroups = d.UnansweredGroups
	}
	return d
}

func (s silentGroup) Group(ctx context.Context, which string) (publish.GroupDocument, error) {
	d, err := s.fake.Group(ctx, which)
	d.Unanswered, d.Older = true, s.isGroupOlder.Load()
	return d, err
}

func (s silentGroup) Node(ctx context.Context, name string) (publish.NodeDocument, bool) {
	d, found := s.fake.Node(ctx, name)
	d.Unanswered, d.Older = true, s.isGroupOlder.Load()
	return d, found
}

// Commands that may run on all nodes at once, or for days, must not ask the groups.
func TestCommandsSayIfAGroupDidNotAnswer(t *testing.T) {
	f := start(t)
	f.isGroupSilent.Store(true)
	for command, want := range map[string]string{
		"view": "cn[001-004]", "view -s quarantined -w cn003": "cn003", "tree": "rack0", "group rack1": "rack1",
		"node cn002": "the group of cn002", "why cn002": "the group of cn002", "wait cn003 alive": "cn003",
		"wait --any cn[003-004] alive": "cn[003-004]",
		"wait cn001 alive":             "", "wait cn004 gone": "", "check": "",
	} {
		r := invoke(t.Context(), f.socket, strings.Fields(command)...)
		note, _, _ := strings.Cut(strings.TrimPrefix(r.errors, "no daemon answered for "), ", so ")
		if r.code != exitOK || note != want {
			t.Errorf("%s: want exit code 0 and a note about %q, got:\n%v", command, want, r)
		}
	}
}

func TestCommandsSayIfAGroupRunsAnOlderRelease(t *testing.T) {
	f := start(t)
	f.isGroupSilent.Store(true)
	f.isGroupOlder.Store(true)
	for command, want := range map[string]string{
		"view": "cn[001-004]", "tree": "rack0", "group rack1": "rack1", "why cn002": "the group of cn002", "wait cn003 alive": "cn003",
	} {
		r := invoke(t.Context(), f.socket, strings.Fields(command)...)
		if !strings.HasPrefix(r.errors, "the daemons that answer for "+want+" run an older release") || strings.Contains(r.errors, "verify") {
			t.Errorf("%s: want only a note about the release of %s, got:\n%v", command, want, r)
		}
	}
}
