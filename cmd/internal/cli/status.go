package cli

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"rollcall/cmd/internal/cli/command"
	"rollcall/cmd/internal/cli/describe"
	"rollcall/control/protocol"
	"rollcall/view/hostlist"
	"rollcall/view/publish"
)

func (a *app) statusCommand() *cobra.Command {
	watch := false
	c := &cobra.Command{
		Use:   "status",
		Short: "Show the status of this node and its daemon",
		Long: `Show this node's role, whether its view is valid, and anything that needs attention. The less
obvious lines, which appear only if they apply, are:

  awaiting   what the node is waiting for; see docs/reference/status-codes.md
  unreached  a daemon that this node failed to reach while waiting
  seat       the node's vote on the view of a cluster with several groups
  frames     the data plane, transport and interface that carry heartbeats
  degraded   a finding that blames this node
  finding    a finding about a path of this node, its group or the whole network
  check      the last result of a host check, or why a file in checks.d is not run
  vm error   a VM that should be running but is not

-o wide adds the details of the protocol and of the daemon, including:

  place      the node's membership at the top level, as a group leader (slot) or a voter (seat)
  rounds     the heartbeat interval, and the number of missed heartbeats that removes a node
  pacer      the component that sends heartbeats while this node leads
  beats      the number of heartbeats sent as a leader
  refused    why a preferred way of attaching to the interface was not used`,
		Example: "  rollcall status\n  rollcall status -o json | jq -r .awaiting_code",
		Args:    command.Exactly(0),
		PreRunE: a.NoNodeset,
		RunE:    func(c *cobra.Command, _ []string) error { return a.ShowOrWatch(c.Context(), watch, a.status) },
	}
	command.WatchFlag(c, &watch, "refresh the output every second")
	return c
}

func (a *app) status(ctx context.Context) error {
	s, err := a.Client().Status(ctx)
	if err != nil {
		return err
	}
	if a.Output == command.OutputJSON {
		return a.JSON(s)
	}
	lines := slices.Concat(describeMembership(s), describeNetwork(s), summarizeFindings(s.Findings),
		a.explainUnknownFindings(ctx, s), describeChecks(s), describeProblems(s))
	if a.Output == command.OutputWide {
		return a.Pairs(slices.Concat(lines, describeProtocol(s), describeDaemon(s)))
	}
	return a.Pairs(append(lines, [2]string{"version", s.Version}))
}

// describeMembership returns the lines about the node's place in the cluster.
func describeMembership(s *publish.StatusDocument) [][2]string {
	lines := [][2]string{
		{"node", s.Node},
		{"cluster", s.Cluster},
		{"identity", s.Identity},
		{"founders", hostlist.Fold(s.Founders)},
		{"role", describeRole(s)},
		{"awaiting", describeAwaiting(s)},
		{"view", describeView(s) + publish.EpochSuffix(s.Epoch)},
		{"leader", describeLeader(s)},
		{"seat", describeSeat(s)},
	}
	if s.Awaiting != "" { // If this node waits for nothing, unreachable peers are not its problem.
		lines = append(lines, describe.Unreached(s.Unreached)...)
	}
	return lines
}

// describeRole combines the node's roles in its group and at the top level.
func describeRole(s *publish.StatusDocument) string {
	leadsGroup := protocol.Role(s.Role) == protocol.RoleLeader
	leadsCluster := slices.ContainsFunc(s.Places, func(p publish.Place) bool { return protocol.Role(p.Role) == protocol.RoleLeader })
	switch {
	case leadsCluster && leadsGroup:
		return "leader of the cluster and of its group"
	case leadsCluster && protocol.Role(s.Role) == protocol.RoleFollower:
		return "leader of the cluster"
	case leadsGroup && len(s.Places) > 0:
		return "leader of its group"
	}
	return s.Role
}

// describeLeader names the leader of the node's group, which need not lead the cluster. It returns "" if there is none.
func describeLeader(s *publish.StatusDocument) string {
	if s.Leader == "" {
		return ""
	}
	return s.Leader + " (of this node's group)"
}

// describeSeat describes the node's seat, or why it waits for one. It returns "" for any other node.
func describeSeat(s *publish.StatusDocument) string {
	i := slices.IndexFunc(s.Places, func(p publish.Place) bool { return p.Seat })
	if i < 0 {
		return ""
	}
	switch seat, waiting := &s.Places[i], describeWaiting(&s.Places[i], s.AwaitingCode); {
	case protocol.Role(seat.Role) != protocol.RoleAbsent && protocol.Role(seat.Role) != protocol.RoleLeft:
		return "held, so this node votes on the cluster's view" + waiting
	case waiting != "" && protocol.Role(s.Role) != protocol.RoleLeft:
		return "none" + waiting
	}
	return ""
}

// describeNetwork returns the lines about the interfaces that carry heartbeats.
func describeNetwork(s *publish.StatusDocument) [][2]string {
	lines := [][2]string{{"frames", describe.DataPlane(s)}}
	for i := range s.Rails {
		if len(s.Rails) > 1 {
			lines = append(lines, [2]string{"rail " + strconv.Itoa(i), describeRail(&s.Rails[i])})
		}
	}
	return lines
}

// describeProblems returns the lines for the warnings of the daemon and of its VMs.
func describeProblems(s *publish.StatusDocument) (lines [][2]string) {
	for _, w := range s.Warnings {
		lines = append(lines, [2]string{"warning", w})
	}
	lines = append(lines, [2]string{"vm service", s.VMDProblem}, [2]string{"vm storage", s.StorageProblem})
	for _, m := range s.Amiss {
		lines = append(lines, [2]string{"vm error", m})
	}
	return lines
}

// describeProtocol returns the lines about the protocol that only -o wide shows.
func describeProtocol(s *publish.StatusDocument) (lines [][2]string) {
	for i := range s.Places {
		lines = append(lines, [2]string{"place", describePlace(&s.Places[i], s.AwaitingCode)})
	}
	lines = append(lines, [2]string{"rounds", describeTiming(s)}, [2]string{"pacer", describe.Pacer(&s.Pacing)})
	for _, l := range s.Pacing.Levels {
		lines = append(lines, [2]string{"beats", describeHeartbeats(l)})
	}
	for _, r := range s.Refused {
		lines = append(lines, [2]string{"refused", r})
	}
	return append(lines,
		[2]string{"slot", strconv.Itoa(int(s.Slot))},
		[2]string{"incarnation", s.Incarnation},
		[2]string{"roster", s.Roster},
		[2]string{"keys", describeKeys(s)},
	)
}

// describeDaemon returns the lines about the process that only -o wide shows.
func describeDaemon(s *publish.StatusDocument) [][2]string {
	return [][2]string{
		{"adopted", yesNo(s.Adopted)},
		{"pins", s.PinDir},
		{"socket", s.Socket},
		{"config", s.Config},
		{"daemon", fmt.Sprintf("pid %d, since %s, version %s", s.PID, s.Started.Format(time.RFC3339), s.Version)},
		{"realtime", yesNo(s.Realtime)},
		{"locked", yesNo(s.Locked)},
	}
}

func describeAwaiting(s *publish.StatusDocument) string {
	if s.AwaitingSince.IsZero() {
		return s.Awaiting
	}
	return fmt.Sprintf("%s (since %s)", s.Awaiting, s.AwaitingSince.Format(time.DateTime))
}

func describeView(s *publish.StatusDocument) string {
	switch {
	case s.Instance == 0 && s.LastInstance != 0:
		return fmt.Sprintf("none; this node last belonged to instance %d", s.LastInstance)
	case s.Instance == 0:
		return "none"
	case !s.Valid:
		return fmt.Sprintf("instance %d, epoch %d, not valid: its lease has expired", s.Instance, s.Epoch)
	case s.LeaseMS == 0:
		return fmt.Sprintf("instance %d, epoch %d, valid for less than 1 ms", s.Instance, s.Epoch)
	}
	return fmt.Sprintf("instance %d, epoch %d, valid for %d ms", s.Instance, s.Epoch, s.LeaseMS)
}

// describePlace describes the node's membership at a level above its group.
func describePlace(p *publish.Place, shownCode string) string {
	what := "slot"
	if p.Seat {
		what = "seat"
	}
	text := fmt.Sprintf("level %d, %s %d: %s", p.Level, what, p.Slot, p.Role)
	if protocol.Role(p.Role) == protocol.RoleAbsent {
		text = fmt.Sprintf("level %d, no %s", p.Level, what)
	}
	return text + describeWaiting(p, shownCode)
}

// describeWaiting returns a suffix that says what the node is waiting for at a level above its group. It returns "" if
// that has the code shownCode, which was already printed.
func describeWaiting(p *publish.Place, shownCode string) string {
	if p.Awaiting == "" || (p.AwaitingCode != "" && p.AwaitingCode == shownCode) { // A daemon may send no code.
		return ""
	}
	return ", waiting: " + p.Awaiting
}

func describeTiming(s *publish.StatusDocument) string {
	if s.IntervalUS == 0 { // The daemon's configuration is invalid.
		return ""
	}
	interval := time.Duration(s.IntervalUS) * time.Microsecond
	return strings.TrimSpace(fmt.Sprintf("%v x %d %s", interval, s.Rounds, s.Profile))
}

// describeRail describes the status of one rail.
func describeRail(r *publish.Rail) string {
	how := fmt.Sprintf("%s %s, %s", r.Interface, r.Address, r.Attach)
	switch {
	case r.Address == "":
		how = r.Interface + " is missing or has no address"
	case len(r.LostTo) > 0:
		how += ", lost to " + hostlist.Fold(r.LostTo)
	}
	return how
}

// describeKeys lists this node's keys and marks the signing key.
func describeKeys(s *publish.StatusDocument) string {
	var held []string
	for _, id := range s.Keys {
		if id == s.Key {
			id += " signs"
		}
		held = append(held, id)
	}
	return strings.Join(held, ", ")
}

// describeHeartbeats shows how many heartbeats the kernel and the daemon sent for a level that this node leads.
func describeHeartbeats(l publish.PacedLevel) string {
	interval := time.Duration(l.IntervalUS) * time.Microsecond
	return fmt.Sprintf("level %d, every %v: %d by the kernel, %d by the daemon", l.Level, interval, l.Kernel, l.Thread)
}

func yesNo(b bool) string {
	if b {
		return "yes"
	}
	return "no"
}
