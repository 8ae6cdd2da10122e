package api

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/daemon/maintenance"
	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/cmd/internal/daemon/snapshot/snapshottest"
	"rollcall/cmd/internal/daemon/survey"
	"rollcall/cmd/internal/rpc"
	"rollcall/control/protocol"
	"rollcall/control/rules"
	"rollcall/view"
	"rollcall/view/publish"
)

func TestCommandsAreValidated(t *testing.T) {
	for _, test := range []struct {
		role  string
		state rules.RegisterState
		order publish.Order
		want  protocol.Command
		fails string
	}{
		{"leader", rules.RegisterMember, publish.Order{Verb: publish.Leave}, protocol.CommandLeave, ""},
		{"left", rules.RegisterVacant, publish.Order{Verb: publish.Leave, UntilStart: true}, 0, "already left"},
		// This makes the leave permanent.
		{"left", rules.RegisterVacant, publish.Order{Verb: publish.Leave}, protocol.CommandLeave, ""},
		{"left", rules.RegisterVacant, publish.Order{Verb: publish.Join}, protocol.CommandJoin, ""},
		{"leader", rules.RegisterMember, publish.Order{Verb: publish.Join}, 0, "has not left"},
		// The node may be about to leave.
		{"candidate", rules.RegisterJoining, publish.Order{Verb: publish.Join}, protocol.CommandJoin, ""},
		{"leader", rules.RegisterMember, publish.Order{Verb: publish.Shutdown}, protocol.CommandShutdown, ""},
		{"absent", rules.RegisterVacant, publish.Order{Verb: publish.Shutdown}, 0, "not a member"},
		{"absent", rules.RegisterVacant, publish.Order{Verb: publish.Found, Abandon: 3}, protocol.CommandAbandon, ""},
		{"leader", rules.RegisterMember, publish.Order{Verb: publish.Recover}, 0, "one group"},
		{"leader", rules.RegisterMember, publish.Order{Verb: "dance"}, 0, "unknown command"},
	} {
		s, r, _ := newSource()
		r.State, r.LeaseUntil, r.UpperUntil = test.state, rules.MaxTime, rules.MaxTime
		s.SetHost(&snapshot.Host{Status: protocol.HostStatus{Group: protocol.Status{Role: protocol.Role(test.role)}}})
		var got protocol.HostInput
		daemon := s.Daemon.(*fakeDaemon)
		daemon.onOrder = func(in protocol.HostInput) error { got = in; return nil }
		err := s.Do(t.Context(), test.order)
		if got.Command != test.want || got.Abandon != test.order.Abandon && err == nil {
			t.Errorf("%s while %s: the loop received %+v", test.order.Verb, test.role, got)
		}
		if (err == nil) != (test.fails == "") || err != nil && !strings.Contains(err.Error(), test.fails) {
			t.Errorf("%s while %s: %v", test.order.Verb, test.role, err)
		}
		if stays := got.Command == protocol.CommandLeave; daemon.health.LeftAt.IsZero() == stays {
			t.Errorf("%s while %s: out since %v", test.order.Verb, test.role, daemon.health.LeftAt)
		}
		if err := s.Do(t.Context(), test.order); test.role == "left" && test.order.Verb == publish.Leave && err == nil {
			t.Error("a second leave command was accepted")
		}
	}
}

// A node without a valid view may be on the small side of a partition, so it shuts the cluster down only by force.
func TestShutdownWithoutValidViewNeedsForce(t *testing.T) {
	s, r, _ := newSource()
	r.State, r.LeaseUntil = rules.RegisterMember, 0
	var got protocol.HostInput
	s.Daemon.(*fakeDaemon).onOrder = func(in protocol.HostInput) error { got = in; return nil }
	if err := s.Do(t.Context(), publish.Order{Verb: publish.Shutdown}); err == nil || got.Command != protocol.CommandNone {
		t.Errorf("without force, the error is %v and the loop received %+v", err, got)
	}
	if err := s.Do(t.Context(), publish.Order{Verb: publish.Shutdown, Force: true}); err != nil || !got.Force {
		t.Errorf("with force, the error is %v and the loop received %+v", err, got)
	}
}

// Only a top-level voter accepts the recover command. If the protocol refuses it, the client gets the reason.
func TestRecoverIsRefused(t *testing.T) {
	s := sourceFor(snapshottest.TwoGroups())
	refused := errors.New("a leader exists")
	s.Daemon.(*fakeDaemon).onOrder = func(in protocol.HostInput) error {
		if in.Command != protocol.CommandRecover {
			t.Errorf("ordered %v", in.Command)
		}
		return refused
	}
	order := publish.Order{Verb: publish.Recover}
	if err := s.Do(t.Context(), order); err == nil || !strings.Contains(err.Error(), "not a top-level voter") {
		t.Errorf("without a seat: %v", err)
	}
	s.Host().Status.Places[rules.SeatAt(1)].Role = "follower"
	if err := s.Do(t.Context(), order); !errors.Is(err, refused) {
		t.Errorf("while a leader exists: %v", err)
	}
	refused = nil
	if err := s.Do(t.Context(), order); err != nil {
		t.Error(err)
	}
}

// A request may arrive after the kernel has learned of a new view but before the daemon has installed it. The request
// must wait for the new view instead of reporting an invalid one.
func TestRequestWaitsForNewView(t *testing.T) {
	s, r, _ := newSource()
	daemon := s.Daemon.(*fakeDaemon)
	old := s.Installed()
	daemon.onOrder = func(protocol.HostInput) error {
		t.Error("the loop was woken although the state is current")
		return errors.New("too busy")
	}
	s.Refresh(t.Context())

	next := *old.Flat()
	next.Epoch++
	r.Committed.Seq = next.Epoch
	if valid, _ := s.Lease(old.Cluster); valid {
		t.Fatal("a view is valid though the kernel knows of a newer one")
	}
	daemon.onOrder = func(protocol.HostInput) error {
		time.AfterFunc(time.Millisecond, func() { // The node may have to fetch the view from a peer.
			s.Raise() // This notification is about something else.
			s.Install(snapshot.NewView(&view.ClusterView{Cluster: next.Cluster, Instance: next.Instance, Top: view.Leaf(&next)}).After(old))
			s.Raise()
		})
		return nil
	}
	s.Refresh(t.Context())
	if d := s.View(); !d.Valid || d.Epoch != next.Epoch {
		t.Errorf("epoch %d, valid: %v", d.Epoch, d.Valid)
	}

	r.Committed.Seq++ // This view never arrives.
	daemon.onOrder = func(protocol.HostInput) error { return errors.New("too busy") }
	began := time.Now()
	s.Refresh(t.Context())
	if took := time.Since(began); took < refreshTimeout || s.View().Valid {
		t.Errorf("gave up after %v", took)
	}
	r.State = rules.RegisterVacant // There is no newer view to wait for.
	daemon.onOrder = func(protocol.HostInput) error {
		t.Error("the loop was woken although there is no view to wait for")
		return errors.New("too busy")
	}
	s.Refresh(t.Context())
}

// A request to a daemon that has just started waits until the daemon has loaded the kernel's state, instead of showing
// all nodes as absent.
func TestRequestWaitsForStartingDaemon(t *testing.T) {
	s, _, _ := newSource()
	daemon := s.Daemon.(*fakeDaemon)
	host, in := s.Host(), s.Installed()
	s.SetHost(nil)
	s.Install(nil)
	daemon.onOrder = func(protocol.HostInput) error {
		time.AfterFunc(2*refreshTimeout, func() {
			s.Install(in)
			s.Raise()
			s.SetHost(host)
			s.Raise()
		})
		return nil
	}
	s.Refresh(t.Context())
	if got := states(s.View()); got != "cn001:alive cn002:stale cn003:suspect cn004:joining cn005:left cn006:absent" {
		t.Errorf("got %s", got)
	}
}

// A node that is expected to be down is shown as planned only if it is out of the view. Clearing the announcement
// restores its normal state.
func TestExpectedNodesArePlanned(t *testing.T) {
	s, _, _ := newSource()
	s.Config.StateDir = t.TempDir()
	s.Maintenance = planned(s.Survey)
	s.Maintenance.Push = func(context.Context, string, rpc.Scope, *rpc.Announcements) (*publish.VerifyDocument, error) {
		return nil, errors.New("no route to host")
	}
	host := *s.Host()
	host.Register.Committed.Members = rules.Of(0, 1)
	s.SetHost(&host)
	warnings, err := s.Expect(t.Context(), publish.Expectation{Nodes: []string{"cn002", "cn005", "cn006"}, For: time.Hour, Why: "DIMMs"})
	if err != nil || len(warnings) != 1 || !strings.HasPrefix(warnings[0], "cn002 could not be reached") {
		t.Errorf("%v, %q", err, warnings)
	}
	d := s.View()
	if want := "cn001:alive cn002:stale cn003:suspect cn004:joining cn005:planned cn006:planned"; states(d) != want || d.Counts[view.Planned] != 2 {
		t.Errorf("got %s, want %s", states(d), want)
	}
	if by := d.Members[4].Expected; by == nil || by.Why != "DIMMs" || !strings.HasSuffix(by.By, "@cn001") || d.Members[0].Expected != nil {
		t.Errorf("cn005 is expected to be down: %+v", by)
	}
	if n, _ := s.Node(t.Context(), "cn002"); n.Expected == nil || n.State != view.Stale {
		t.Errorf("node %+v", n)
	}
	if _, err := s.Expect(t.Context(), publish.Expectation{Nodes: []string{"cn002", "cn005"}}); err != nil {
		t.Error(err)
	}
	got := s.Expected()
	if len(got) != 1 || !slices.Equal(got[0].Nodes, []string{"cn006"}) || !strings.HasSuffix(states(s.View()), "cn005:left cn006:planned") {
		t.Errorf("after two were cleared: %+v, %s", got, states(s.View()))
	}
	for _, o := range []publish.Expectation{{Nodes: []string{"cn002"}}, {Nodes: []string{"cn009"}, For: time.Hour}} {
		if _, err := s.Expect(t.Context(), o); err == nil {
			t.Errorf("%+v was accepted", o)
		}
	}
}

// An announcement that would cost a group its quorum causes a warning. One that would cost the cluster its quorum is
// refused unless it is forced. Nodes that are already expected to be down count too.
func TestAnnouncementChecksQuorum(t *testing.T) {
	one, _, _ := newSource()
	three := sourceFor(snapshottest.ThreeGroups("a1", true))
	for i, nodes := range [][]string{{"a1", "a2"}, {"b1", "b2"}, {"c1", "c2"}} {
		three.Config.Groups[i] = config.Group{ID: uint16(i), Nodes: nodes}
	}
	three.Install(snapshot.NewView(three.Epochs.View(7)).After(nil))
	at := three.Host().Status.At(rules.SeatAt(1))
	at.Leader, at.Roster, at.Members = "a1", &rules.Roster{}, rules.Bitmap{}
	for slot, name := range map[uint16]string{
		0: "a1", 1: "b1", 2: "c1", rules.FirstSeat: "a1", rules.FirstSeat + 1: "b1", rules.FirstSeat + 2: "c1",
	} {
		at.Roster.Entries = append(at.Roster.Entries, rules.Entry{Slot: slot, Peer: rules.Peer{Name: name}})
		at.Members.Set(slot)
	}
	for _, c := range []struct {
		s       *Source
		nodes   string
		already string
		// want lists parts of the warnings in order, or parts of the error if it starts with "refused".
		want string
	}{
		{one, "cn003", "", ""},
		{one, "cn001", "", "cn001 leads; founders would be down (cn001)"},
		{one, "cn002 cn003", "", "refused; 1 of its 3 nodes would be left"},
		{one, "cn003", "cn002", "refused; 1 of its 3 nodes would be left"},
		{three, "a2", "", "group0 would lose its quorum"},
		{three, "a2", "a1", ""},
		{three, "a1 a2", "", "a1 leads"},
		{three, "a1", "b1", "refused; 2 of its 3 voters would be down (a1,b1)"},
	} {
		c.s.Maintenance = planned(c.s.Survey, strings.Fields(c.already)...)
		o := publish.Expectation{Nodes: strings.Fields(c.nodes), For: time.Hour}
		warnings, err := c.s.checkQuorum(t.Context(), &o)
		got := strings.Join(warnings, "\n")
		if err != nil {
			got = "refused: " + err.Error()
			o.Force = true
			forced, err := c.s.checkQuorum(t.Context(), &o)
			if err != nil || !strings.Contains(strings.Join(forced, "\n"), "the cluster would lose its quorum") {
				t.Errorf("%s, forced: %v, %q", c.nodes, err, forced)
			}
		}
		for part := range strings.SplitSeq(c.want, "; ") {
			_, after, found := strings.Cut(got, part)
			if !found || c.want == "" && got != "" {
				t.Errorf("%s without %s, and %q: %q, want %q", c.s.Config.Node, c.nodes, c.already, got, c.want)
			}
			got = after
		}
	}
}

// planned returns a store in which the nodes are expected to be down for an hour.
func planned(s *survey.Survey, nodes ...string) *maintenance.Store {
	e, now := maintenance.New(s, nil, zerolog.Nop(), func(_, _ []string) {}), time.Now()
	until := now.Add(time.Hour)
	for _, name := range nodes {
		_ = e.Merge(&rpc.Announcements{Down: []rpc.Announcement{{Nodes: name, Expected: publish.Expected{At: now, Until: until}, Forget: until}}})
	}
	return e
}

func TestUnsavedLeaveOrJoinCanBeRepeated(t *testing.T) {
	for verb, role := range map[publish.Verb]string{publish.Leave: "left", publish.Join: "leader"} {
		s, r, _ := newSource()
		r.LeaseUntil, r.UpperUntil = rules.MaxTime, rules.MaxTime
		s.SetHost(&snapshot.Host{Status: protocol.HostStatus{Group: protocol.Status{Role: protocol.Role(role)}}})
		health := &s.Daemon.(*fakeDaemon).health
		if verb == publish.Leave {
			health.LeftAt = time.Now()
		}
		for _, health.LeaveUnsaved = range []bool{false, true} {
			if _, err := s.commandInput(publish.Order{Verb: verb}); (err == nil) != health.LeaveUnsaved {
				t.Errorf("%s, unsaved %v: %v", verb, health.LeaveUnsaved, err)
			}
		}
	}
}
