package api

import (
	"context"
	"errors"
	"net"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/cmd/internal/packaging/version"
	"rollcall/cmd/internal/rpc"
	"rollcall/control/awaiting"
	"rollcall/control/protocol"
	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/view"
	"rollcall/view/hostlist"
	"rollcall/view/publish"
)

// Status implements apiserver.Source.
func (s *Source) Status(ctx context.Context) publish.StatusDocument {
	h := s.Daemon.Health()
	about := &h.Plane
	d := publish.StatusDocument{
		Schema: publish.Schema, Cluster: s.Config.Cluster, Node: s.Config.Node, Role: string(protocol.RoleAbsent),
		Profile: s.Config.Profile, IntervalUS: s.Config.Interval.Microseconds(), Rounds: s.Config.Rounds,
		PID: os.Getpid(), Realtime: h.Realtime, Locked: h.Locked, Started: h.Started,
		Version: version.String(), Socket: s.Config.Socket, Config: s.Config.File, Roster: publish.Hex(0), Places: []publish.Place{},
		Virtual: s.Config.IsVirtualCluster(),
	}
	d.Plane, d.Attach, d.Transport = about.Plane, about.Attach, about.Transport
	if i := slices.IndexFunc(about.Rails, func(r plane.OnRail) bool { return !r.Absent }); i >= 0 {
		d.Interface, d.Address = about.Rails[i].Interface, about.Rails[i].Address
	}
	d.Rails = s.rails(about.Rails)
	d.Adopted, d.PinDir, d.Refused = about.Adopted, about.PinDir, about.Refused
	d.Warnings = h.Warnings
	s.OnStatus.Call(&d)
	if len(d.Warnings) > 0 {
		d.Warning = d.Warnings[0]
	}
	d.ConfigProblem, d.StateDirProblem = s.ConfigProblem.Text(), s.StateDirProblem.Text()
	d.LeaveWarning, d.ExpectedAwayUntil = s.costOfLeaving(), s.expectedAwayUntil()
	d.Pacing = pacing(&about.Pacing)
	r := s.Register()
	d.Incarnation = publish.Hex(r.Incarnation)
	d.Key, _ = snapshot.SigningKeys(&r)
	d.Keys = snapshot.KeyIDs(&r.Keys)
	if r.State != rules.RegisterVacant && r.HeartbeatAt != 0 { // A member uses the timing of its leader.
		d.IntervalUS, d.Rounds = int64(r.IntervalUS), int(r.Rounds)
	}
	in, current := s.currentView()
	host, reason := s.Host(), awaitingStart
	if host != nil {
		own := &host.Status.Group
		d.Role, d.Leader, d.Slot, reason = string(own.Role), own.Leader, own.Slot, own.Reason()
		d.Roster = publish.Hex(host.Register.Rosters[0])
		d.Waiting, d.Places = host.Status.Waiting, upperMemberships(&host.Status)
		if l := &host.Status.Founders; l.Identity() != 0 {
			d.Identity, d.Founders, d.NextFounders = l.Identity().String(), l.Names, l.Next
		}
	}
	d.Unreached = unreachedPeers(h.Failing, s.RosterEntries())
	if in != nil {
		d.Instance, d.Epoch = in.Cluster.Instance, in.Cluster.Epoch()
		d.GenerationsUsed = generationsUsed(in.Cluster.Top)
		d.Valid, d.LeaseMS = current.valid, current.left.Milliseconds()
	} else {
		d.LastInstance = lastInstance(host, h.RecordedInstance)
	}
	reason = s.awaiting(ctx, reason, &d, &h)
	d.Awaiting, d.AwaitingCode = reason.Text, string(reason.Code)
	return d
}

// lastInstance returns the newest instance among the host's memberships and its record. The host may be nil.
func lastInstance(host *snapshot.Host, recorded uint32) uint32 {
	last := recorded
	for p := rules.Place(0); host != nil && p < rules.Places; p++ {
		last = max(last, host.Status.At(p).Instance)
	}
	return last
}

// awaiting chooses the most important reason for waiting. Problems of the daemon take precedence over own, which is the
// reason that the protocol reports. If the node itself is healthy, awaiting reports what the cluster lacks.
func (s *Source) awaiting(ctx context.Context, own awaiting.Reason, d *publish.StatusDocument, h *Health) awaiting.Reason {
	// These refusals are answers of the leader, and a lossy link explains failed connections too.
	isExcluded := slices.Contains([]awaiting.Code{awaiting.Link, awaiting.Quarantine, awaiting.Key, awaiting.Inventory}, own.Code)
	own = s.allowForLostQuorum(own)
	lacksKey := h.LacksNextKey && !d.Valid && protocol.Role(d.Role) != protocol.RoleLeft
	switch diskError, two := s.Stuck.Text(), s.TwoClusters(); {
	case two != "":
		return awaiting.DuplicateCluster.Reason("an operator: " + two)
	case s.AwaitsOtherCluster() != "":
		return awaiting.DuplicateCluster.Reason(s.AwaitsOtherCluster())
	case lacksKey && slices.Contains(recoveryCodes, own.Code):
		return own.Append("; this node also lacks " + nextKey)
	case lacksKey: // Without that key, frames seem to be lost.
		return awaiting.Key.Reason(nextKey)
	case h.InboundFailure != "" && !d.Valid && protocol.Role(d.Role) != protocol.RoleLeft && !isExcluded:
		return awaiting.NoInboundRPC.Reason(h.InboundFailure) // The node cannot receive the answer that it is waiting for.
	case diskError != "":
		return awaiting.Disk.Reason(diskError)
	case protocol.Role(d.Role) == protocol.RoleLeft && !h.LeftAt.IsZero():
		return own.Append(": the node left on " + h.LeftAt.Format(time.DateTime) + " and will not rejoin by itself")
	case own.Code == awaiting.Founders && slices.ContainsFunc(h.Failing, func(f rpc.Failing) bool { return f.Cause == rpc.CauseUnknown }):
		return own.Append(mayBeCutOff)
	case !own.IsZero():
		return own
	case !d.Valid:
		return awaitingView
	}
	return s.clusterReason(ctx, s.Host(), s.Installed())
}

// noFounderAnswers begins the reason of a node whose join requests have had no response.
const noFounderAnswers = "a founder: none of"

// allowForLostQuorum corrects that reason. A founder does not respond while its cluster lacks a quorum, so the protocol
// cannot distinguish such a founder from one that is down.
func (s *Source) allowForLostQuorum(own awaiting.Reason) awaiting.Reason {
	if own.Code != awaiting.Founders || !strings.HasPrefix(own.Text, noFounderAnswers) {
		return own
	}
	return awaiting.Founders.Reasonf("a founder that can admit it: the founders %s are down, out of reach or without a quorum; "+
		"run `rollcall status` on a founder", hostlist.Fold(s.Config.Founders))
}

// recoveryCodes are the codes by which an operator chooses the procedure for a forced recovery.
var recoveryCodes = []awaiting.Code{
	awaiting.Quorum, awaiting.Isolated, awaiting.SeatsQuorum, awaiting.InstanceNotOver, awaiting.Founders, awaiting.Vote,
}

// nextKey describes what a node lacks if it has missed the start of a key rotation.
const nextKey = "the cluster's next key, which other nodes have; " +
	"copy the cluster's current key file to this node, then run `rollcall key reload`"

// mayBeCutOff is added to the status of a node that finds no cluster while its RPCs get no answer. Such a node cannot
// distinguish hosts that are down from a network that loses its packets.
const mayBeCutOff = "; some hosts do not answer, so if the cluster is already running, test the path to them with `rollcall ping`"

// unreachedPeers lists the peers whose RPCs have failed recently. It takes a peer's name from the roster, or from its
// address if that is a host name.
func unreachedPeers(failing []rpc.Failing, seats []rules.Entry) (list []publish.Call) {
	names := map[string]string{}
	for _, seat := range seats {
		names[seat.RPC] = seat.Name
	}
	for _, f := range failing {
		c := publish.Call{Node: names[f.Address], Address: f.Address, Why: f.Why, Since: f.Since}
		if host, _, err := net.SplitHostPort(f.Address); c.Node == "" && err == nil && net.ParseIP(host) == nil {
			c.Node = host
		}
		list = append(list, c)
	}
	return list
}

// upperMemberships lists the node's memberships above level 0.
func upperMemberships(s *protocol.HostStatus) []publish.Place {
	list := []publish.Place{}
	for p := range rules.Place(rules.Places) {
		if at := s.At(p); p.Level() > 0 && at.Role != "" {
			list = append(list, publish.Place{
				Level: at.Level, Group: at.Group, Slot: at.Slot, Seat: p.Votes(), Role: string(at.Role), Leader: at.Leader,
				Awaiting: at.Awaiting, AwaitingCode: string(at.AwaitingCode),
			})
		}
	}
	return list
}

func pacing(p *plane.Pacing) publish.Pacing {
	d := publish.Pacing{
		Pacer: p.Pacer, Refused: p.Refused, Ticking: p.Ticking, CPU: p.CPU, Ticks: p.Ticks,
		IntervalUS: p.Interval.Microseconds(), LateUS: p.Late.Microseconds(), LatestUS: p.Latest.Microseconds(), Lost: p.Lost,
		Levels: []publish.PacedLevel{},
	}
	for _, l := range p.Levels {
		d.Levels = append(d.Levels, publish.PacedLevel{Level: l.Level, IntervalUS: l.Interval.Microseconds(), Kernel: l.Kernel, Thread: l.Thread})
	}
	return d
}

// clusterReason returns what the cluster is waiting for. It first reports groups that are not in the view, except for
// dead ones. On a member of the top level, it then reports groups without a voter if a seat is free.
func (s *Source) clusterReason(ctx context.Context, host *snapshot.Host, in *snapshot.View) awaiting.Reason {
	var absent, unseated []*config.Group
	seated := map[string]bool{}
	free := 0
	if at := host.UpperStatus(); at != nil && s.Config.Seats != config.SeatsFounders {
		free = protocol.SeatsWanted
		for _, seat := range snapshot.EntriesIn(at.Roster, at.Members) {
			if seat.Slot >= rules.FirstSeat {
				seated[seat.Name] = true
				free--
			}
		}
	}
	dead := in.DeadGroups(snapshot.ReformTime(&host.Register))
	for i := range s.Config.Groups {
		g := &s.Config.Groups[i]
		switch held := in.Cluster.Group(g.ID); {
		case held == nil && dead[g.ID]:
		case held == nil:
			absent = append(absent, g)
		case free > 0 && !slices.ContainsFunc(held.Members, func(m view.Identity) bool { return seated[m.Name] }):
			unseated = append(unseated, g)
		}
	}
	if len(absent) > 0 {
		lost := s.Structure(ctx).Lost
		absent = slices.DeleteFunc(absent, func(g *config.Group) bool { return slices.Contains(lost, g.ID) })
	}
	switch {
	case len(absent) > 0:
		return awaiting.Groups.Reasonf("%d of %d groups: %s", len(absent), len(s.Config.Groups), labels(absent))
	case len(unseated) > 0:
		return awaiting.GroupSeats.Reasonf("seats for %d of %d groups: %s", len(unseated), len(s.Config.Groups), labels(unseated))
	}
	return awaiting.Reason{}
}

func labels(groups []*config.Group) string {
	var l []string
	for _, g := range groups {
		l = append(l, publish.GroupLabel(g.Name, g.ID))
	}
	return hostlist.Fold(l)
}

// Stats implements apiserver.Source. The context switch counts cover all threads of the daemon, including those that
// have exited.
func (s *Source) Stats() publish.StatsDocument {
	h := s.Daemon.Health()
	d := publish.StatsDocument{
		Schema: publish.Schema, Node: s.Config.Node, Plane: h.Plane.Plane,
		MonoNS: snapshot.Monotonic(), Frames: make(map[string]uint64, rules.Reasons),
		Wakes: h.Wakes, Steps: h.Steps, Sent: h.FramesSent, Letters: h.Messages, Views: h.Views,
		Taken: h.Accepted, Denied: h.Refused, Failed: h.Failed,
	}
	for reason, n := range s.Daemon.Frames() {
		if rules.Reason(reason) != rules.ReasonNone {
			d.Frames[rules.Reason(reason).String()] = n
		}
	}
	s.OnStats.Call(&d)
	var use unix.Rusage
	if unix.Getrusage(unix.RUSAGE_SELF, &use) == nil {
		d.Voluntary, d.Involuntary = uint64(use.Nvcsw), uint64(use.Nivcsw)
		d.UserUS, d.SystemUS = use.Utime.Nano()/1000, use.Stime.Nano()/1000
	}
	return d
}

// Version implements apiserver.Source.
func (s *Source) Version() publish.VersionDocument {
	d := publish.VersionDocument{
		Version: version.String(), Go: runtime.Version(), Wire: [2]int{rules.WireVersion, rules.WireVersion}, Schema: publish.Schema,
	}
	if b, ok := debug.ReadBuildInfo(); ok {
		for _, s := range b.Settings {
			if s.Key == "vcs.revision" {
				d.Commit = s.Value
			}
		}
	}
	var name unix.Utsname
	if unix.Uname(&name) == nil {
		d.Kernel = unix.ByteSliceToString(name.Release[:])
	}
	return d
}

// These reasons arise in the API itself.
var (
	awaitingStart = awaiting.Start.Reason("the daemon to finish starting")
	awaitingView  = awaiting.View.Reason("a current view: its lease has just expired, or its daemon has not received the latest view")
)

// StartupCode classifies the error that prevents a daemon from starting. The argument configured says whether the
// daemon has loaded a valid configuration.
func StartupCode(err error, configured bool) awaiting.Code {
	_, isMissing := errors.AsType[*plane.MissingError](err)
	switch {
	case isMissing:
		return awaiting.Interface
	case configured:
		return awaiting.Host
	}
	return awaiting.Configuration
}

// expectedAwayUntil returns the end of the announced work that costs the cluster its quorum, or zero if there is none.
func (s *Source) expectedAwayUntil() time.Time {
	if until := s.Maintenance.Snapshot().AwayUntil(s.Config); time.Now().Before(until) {
		return until
	}
	return time.Time{}
}
