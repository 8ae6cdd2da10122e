package control_test

import (
	"fmt"
	"strings"
	"time"

	"rollcall/control/awaiting"
	"rollcall/control/protocol"
	"rollcall/control/rules"
	"rollcall/view"
)

// script collects the lines of a transcript.
type script struct {
	lines []*line
	once  map[string]bool // once holds the lines that are printed only once per command.
}

// line is one event in a transcript. Hosts that have the same event at the same time share a line.
type line struct {
	at      time.Duration
	hosts   []string
	text    string
	message string // message is the text with the placeholder TO for its receivers.
	to      string
}

// logged is what the transcript has already shown about a host. It is used to suppress repetitions.
type logged struct {
	heartbeat [3]uint64 // heartbeat is the ballot, seq and committed seq of the last heartbeat shown.
	prepared  rules.Ballot
	silence   rules.Time // silence is the register's HeartbeatAt when probes were last shown.
	probes    rules.Time // probes is the time at which those probes were sent.
	probation uint64     // probation is the newest roster when a leader's probes were last shown.
	votes     *line
	answers   *line
	lease     rules.Time
}

func (s *harness) time(at time.Duration) string {
	return fmt.Sprintf("%.2f", float64(at-s.zero)/float64(interval))
}

func (h *host) logf(format string, args ...any) {
	h.s.lines = append(h.s.lines, &line{at: h.s.Now, hosts: []string{h.name}, text: fmt.Sprintf(format, args...)})
}

func (h *host) logOnce(format string, args ...any) {
	key := h.name + fmt.Sprintf(format, args...)
	if !h.s.once[key] {
		h.s.once[key] = true
		h.logf(format, args...)
	}
}

// transcript returns and clears the lines collected since the last call.
func (s *harness) transcript() string {
	var b strings.Builder
	for i, l := range s.lines {
		for _, other := range s.lines[i+1:] {
			if other.at == l.at && other.text == l.text {
				l.hosts = append(l.hosts, other.hosts...)
				other.hosts = nil
			}
		}
		if len(l.hosts) == 0 {
			continue
		}
		fmt.Fprintf(&b, "%7s  %s: %s\n", s.time(l.at), strings.Join(l.hosts, " "), l.text)
	}
	s.lines, s.once = nil, map[string]bool{}
	return b.String()
}

// members formats a set of slots as host names.
func (h *host) members(b rules.Bitmap) string {
	return "{" + strings.Join(h.slots(b), " ") + "}"
}

func (h *host) slots(b rules.Bitmap) (names []string) {
	for s := range b.All() {
		if other := h.routes[s]; other != nil {
			names = append(names, other.name)
		} else {
			names = append(names, fmt.Sprint("slot", s))
		}
	}
	return names
}

// logRequest logs an outgoing request frame, unless it repeats the previous one.
func (h *host) logRequest(o *rules.Outgoing) {
	f, a := &o.Frame, &o.Frame.Ask
	switch f.Kind {
	case rules.KindHeartbeat:
		if f.Flags&rules.FlagAway != 0 {
			h.logf("round %d of ballot %v gives up leadership; reports %s as silent", f.Round, f.Ballot, h.members(a.Stale))
		}
		heartbeat := [3]uint64{uint64(f.Ballot), a.Seq, a.Committed}
		if heartbeat == h.logged.heartbeat {
			return
		}
		last := h.logged.heartbeat
		h.logged.heartbeat = heartbeat
		switch {
		case a.Committed < a.Seq:
			h.logf("round %d of ballot %v proposes view %d %s to replace %s", f.Round, f.Ballot, a.Seq, h.members(a.New), h.members(a.Old))
		case last[0] == heartbeat[0] && last[1] == heartbeat[1]:
			h.logf("round %d of ballot %v announces that view %d is decided", f.Round, f.Ballot, a.Seq)
		default:
			h.logf("round %d of ballot %v continues with view %d %s", f.Round, f.Ballot, a.Seq, h.members(a.New))
		}
	case rules.KindPrepare:
		if h.logged.prepared != f.Ballot {
			h.logged.prepared = f.Ballot
			why := ""
			if f.Flags&rules.FlagHandOver != 0 {
				why = fmt.Sprintf(", after a transfer from %v", a.Prior)
			}
			h.logf("starts an election under ballot %v%s; asks %s", f.Ballot, why, h.members(o.To))
		}
	case rules.KindProbe:
		switch heartbeats := h.tally.Heartbeating != 0; {
		case heartbeats && h.logged.probation != h.reg.Rosters[0]:
			h.logged.probation, h.logged.probes = h.reg.Rosters[0], h.Clock()
			h.logf("probes the joining nodes %s", h.members(o.To))
		case !heartbeats && h.logged.silence != h.reg.HeartbeatAt:
			h.logged.silence, h.logged.probes = h.reg.HeartbeatAt, h.Clock()
			h.logf("received no heartbeat for %.2f intervals; probes %s", h.intervals(h.reg.HeartbeatAt), h.members(o.To))
		}
	case rules.KindHandOver:
		h.logf("asks %s to take over from ballot %v", strings.Join(h.slots(o.To), " "), f.Ballot)
	}
}

// intervals returns the number of intervals since t on the host's clock.
func (h *host) intervals(t rules.Time) float64 {
	return float64(h.Clock().Since(t)) / float64(interval)
}

// logServed logs how the register handled a request frame.
func (h *host) logServed(f *rules.Frame, before *rules.Register, o rules.Outcome) {
	switch {
	case f.Kind == rules.KindPrepare && o.Reason == rules.ReasonPromised && before.Promised != h.reg.Promised:
		h.logf("promised %v; had accepted %v/%d, knows that view %d is decided",
			f.Ballot, h.reg.Accepted.Ballot, h.reg.Accepted.Seq, h.reg.Committed.Seq)
	case f.Kind == rules.KindPrepare && o.Reason == rules.ReasonRefused:
		h.logOnce("refused %v because the last heartbeat is only %.2f intervals old", f.Ballot, h.intervals(h.reg.HeartbeatAt))
	case o.Reason == rules.ReasonOldBallot && o.Reply:
		h.logOnce("rejected ballot %v because it has promised %v", f.Ballot, h.reg.Promised)
	case before.Key != h.reg.Key:
		h.logf("signs with key %d, which round %d used", h.reg.Key, f.Round)
	case o.Reason == rules.ReasonRosterMissing:
		h.logOnce("did not accept %v/%d because it lacks the roster", f.Ballot, f.Ask.Seq)
	}
}

// logCounted logs how the tally handled a reply.
func (h *host) logCounted(f *rules.Frame, o rules.Outcome) {
	t := h.tally
	switch o.Reason {
	case rules.ReasonReplyTaken:
		a := &f.Reply.Accepted
		if a.Ballot != t.Ballot || a.Seq != t.Seq || h.logged.heartbeat[2] >= a.Seq {
			return
		}
		whether := "no quorum yet"
		if t.Quorate != 0 {
			whether = "complete"
		}
		h.merge(&h.logged.votes, "votes for %v/%d: %s, %s", t.Ballot, t.Seq, strings.Join(h.slots(t.Votes), " "), whether)
	case rules.ReasonAnswerTaken:
		if f.Sent != h.logged.probes {
			return
		}
		var from rules.Bitmap
		for s := range t.Members {
			if t.Heard[s].AnswerAt >= f.Sent {
				from.Set(uint16(s))
			}
		}
		h.merge(&h.logged.answers, "probes answered by %s", strings.Join(h.slots(from), " "))
	}
}

// merge logs a line, or replaces the line *l if that was logged at the same instant.
func (h *host) merge(l **line, format string, args ...any) {
	if *l != nil && (*l).at == h.s.Now {
		(*l).text = fmt.Sprintf(format, args...)
		return
	}
	*l = &line{at: h.s.Now, hosts: []string{h.name}, text: fmt.Sprintf(format, args...)}
	h.s.lines = append(h.s.lines, *l)
}

func (h *host) logLease() {
	switch {
	case h.valid:
		h.logf("lease started, so the view is valid")
	case h.up:
		h.logf("lease expired, so the view is invalid")
	}
}

// logMessage logs an outgoing message. It omits the founders' periodic state queries.
func (h *host) logMessage(l *protocol.Envelope) {
	m := &l.Message
	to := hostOf(l.To)
	switch m.Kind {
	case protocol.MessageJoin:
		if m.Inquiry != (protocol.Inquiry{}) {
			h.message(to, "repeats its request to TO with the nonce")
			return
		}
		h.message(to, "sends a join request to TO")
	case protocol.MessageAnswer:
		what := string(m.Answer.Status)
		if m.Answer.Leader != "" {
			what += " to " + hostOf(m.Answer.Leader)
		}
		switch why := m.Answer.Reason(); {
		case why.Code == awaiting.Founders || why.Code == awaiting.FounderLeft || why.Code == awaiting.InstanceNotOver:
			what += ", no group exists yet" // The status line has the details.
		case why.Code != "":
			what += fmt.Sprintf(", %s [%s]", why.Text, why.Code)
		case !why.IsZero():
			what += ", " + why.Text
		}
		if m.Inquiry != (protocol.Inquiry{}) {
			what += ", with a nonce"
		}
		h.message(to, "answers TO: "+what)
	case protocol.MessageRoster:
		h.message(to, "sends TO the roster "+formatRoster(m.Roster)+h.describeTable(m.Roster))
	case protocol.MessageHeld:
		h.message(to, "confirms the roster to TO")
	case protocol.MessageFetch:
		h.message(to, "asks TO for the roster")
	case protocol.MessageLeave:
		h.message(to, "announces to TO that it is leaving")
	case protocol.MessagePropose:
		h.message(to, fmt.Sprintf("proposes to TO to bootstrap instance %d with %s", m.Instance, formatRoster(m.Roster)))
	case protocol.MessageVote:
		h.message(to, fmt.Sprintf("votes for instance %d of TO", m.Instance))
	case protocol.MessageVirtual:
		h.message(to, fmt.Sprintf("forwards to TO the command to %s %s", m.Command.Kind, describeVMCommand(m.Command)))
	case protocol.MessageCommandResult:
		h.message(to, "confirms the command to TO"+m.Answer.Why)
	case protocol.MessageShutdown:
		h.message(to, fmt.Sprintf("notifies TO that instance %d is shut down", m.Instance))
	}
}

func hostOf(rpc string) string { return strings.TrimSuffix(rpc, ":7746") }

// message logs a message. Identical messages to several receivers at the same instant share a line.
func (h *host) message(to, what string) {
	key := h.name + to + what
	if h.s.once[key] {
		return
	}
	h.s.once[key] = true
	for _, l := range h.s.lines {
		if l.at == h.s.Now && l.to != "" && l.hosts[0] == h.name && l.message == what {
			l.to += " " + to
			l.text = strings.Replace(what, "TO", l.to, 1)
			return
		}
	}
	l := &line{at: h.s.Now, hosts: []string{h.name}, text: strings.Replace(what, "TO", to, 1), message: what, to: to}
	h.s.lines = append(h.s.lines, l)
}

// formatRoster formats a roster. It shows each incarnation as its ordinal on its host.
func formatRoster(r *rules.Roster) string {
	var s []string
	for i := range r.Entries {
		s = append(s, fmt.Sprintf("%d:%s#%d", r.Entries[i].Slot, r.Entries[i].Name, uint32(r.Entries[i].Incarnation)%100))
	}
	return "{" + strings.Join(s, " ") + "}"
}

// logEvents logs the events of a step. They precede the step's effects in the transcript.
func (h *host) logEvents(events []protocol.Event) {
	for i := range events {
		e := &events[i]
		switch e.Kind {
		case protocol.EventInstalled: // logView logs this event.
		case protocol.EventElected:
			h.logf("elected under ballot %v, continuing from view %d: %s", e.Ballot, e.To, e.Why)
		case protocol.EventDeposed:
			h.logf("lost leadership: %s", e.Why)
		case protocol.EventSuspect:
			h.logf("suspects %s", strings.Join(e.Removed, " "))
		case protocol.EventRemoved:
			h.logf("removed: %s", e.Why)
		case protocol.EventLost:
			h.logf("lost: %s", e.Why)
		case protocol.EventBootstrapped:
			h.logf("bootstraps instance %d with %s under ballot %v", e.Instance, strings.Join(e.Joined, " "), e.Ballot)
		case protocol.EventLeft:
			h.logf("left")
		case protocol.EventRefused:
			h.logf("refused by %s: %s", e.Leader, e.Why)
		default:
			h.logf("%s: %s", e.Kind, e.Why)
		}
	}
}

// logView logs a published view. On the leader it also logs how the view was decided.
func (h *host) logView(events []protocol.Event, v *view.View) {
	for i := range events {
		if events[i].Kind == protocol.EventInstalled {
			h.logInstalled(&events[i], v)
			return
		}
	}
	h.logf("sees %s as the leader of view %d", v.Leader, v.Epoch)
}

func (h *host) logInstalled(e *protocol.Event, v *view.View) {
	what := fmt.Sprintf("installed view %d %s", v.Epoch, memberNames(v))
	if e.Rounds == 0 { // This host was not the leader.
		h.logf("%s", what)
		return
	}
	why := e.Why
	if len(e.Evidence) > 1 {
		var each []string
		for _, x := range e.Evidence {
			each = append(each, x.Name+" "+x.Why)
		}
		why = strings.Join(each, ", ")
	} else if len(e.Evidence) == 1 {
		why = e.Evidence[0].Name + " " + why
	}
	what += fmt.Sprintf("; rounds used %d; %s", e.Rounds, why)
	if e.Missed != 0 {
		what += fmt.Sprintf("; first miss %s", h.s.time(h.clock.When(e.Missed)))
	}
	if e.Verdict != 0 {
		what += fmt.Sprintf(", declared failed %s", h.s.time(h.clock.When(e.Verdict)))
	}
	h.logf("%s, votes complete %s", what, h.s.time(h.clock.When(e.Commit)))
}

func memberNames(v *view.View) string {
	var s []string
	for _, m := range v.Members {
		s = append(s, m.Name)
	}
	return "{" + strings.Join(s, " ") + "}"
}

// status summarizes what `rollcall status` would show on the host.
func (h *host) status() string {
	if !h.up {
		return "off"
	}
	var b strings.Builder
	switch {
	case h.node == nil:
		b.WriteString("no daemon")
	case h.stopped:
		b.WriteString("daemon stopped")
	default:
		r := *h.reg
		st := h.node.Status(h.Clock(), &r)
		b.WriteString(string(st.Role))
		if st.Awaiting != "" {
			fmt.Fprintf(&b, ", waiting for %s [%s]", st.Awaiting, st.AwaitingCode)
		}
	}
	fmt.Fprintf(&b, "; incarnation #%d", uint32(h.reg.Incarnation)%100)
	if h.reg.State != rules.RegisterVacant {
		fmt.Fprintf(&b, " in slot %d", h.reg.Slot)
	}
	if h.view == nil {
		b.WriteString("; no view")
		return b.String()
	}
	fmt.Fprintf(&b, "; view %d %s of instance %d led by %s", h.view.Epoch, memberNames(h.view), h.view.Instance, h.view.Leader)
	if h.reg.Valid(h.Clock()) && h.reg.Committed.Seq <= h.view.Epoch {
		b.WriteString(", valid")
	} else {
		b.WriteString(", not valid")
	}
	return b.String()
}
