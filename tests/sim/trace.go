package sim

import (
	"fmt"
	"slices"
	"strings"

	"rollcall/control/protocol"
	"rollcall/control/rules"
	"rollcall/view"
)

var kindNames = [...]string{"?", "beat", "echo", "prepare", "promise", "probe", "answer", "handover"}

// traceFrame traces the arrival of a frame of the given kind.
func (w *World) traceFrame(to *host, fl *flight, arrivedAs rules.Kind, reason rules.Reason) {
	if w.trace == nil {
		return
	}
	f := &fl.frame
	kind := kindNames[0]
	if k := int(arrivedAs); k < len(kindNames) {
		kind = kindNames[k]
	}
	w.tracef(to.id, kind, "from %-5s %-10v round %-5d %s", fl.from.name, f.Ballot, f.Round, reason)
}

// describe summarizes the state of a host's daemon and its level 0 register.
func (h *host) describe() string {
	r := h.reg
	return fmt.Sprintf("daemon %s, register %d.%d of instance %d slot %d: promised %v accepted %v/%d %s committed %d %s lease %v",
		daemonStateNames[h.daemon.state], r.State, r.Incarnation%1000, r.Instance, r.Slot, r.Promised, r.Accepted.Ballot, r.Accepted.Seq,
		slots(r.Accepted.New), r.Committed.Seq, slots(r.Committed.Members), r.Valid(h.Clock()))
}

// status returns the daemon's status for its level 0 group.
func (h *host) status() protocol.Status {
	return h.daemon.Status(h.Clock(), h.registers()).Group
}

// Describe returns one line about each host, for failure messages.
func (w *World) Describe() string {
	var b strings.Builder
	for _, h := range w.hosts {
		if !h.up {
			fmt.Fprintf(&b, "%s off\n", h.name)
			continue
		}
		fmt.Fprintf(&b, "%s %s", h.name, h.describe())
		if h.daemon.state != daemonDead {
			s := h.status()
			fmt.Fprintf(&b, "; %s, leader %q, awaiting %q", s.Role, s.Leader, s.Awaiting)
		}
		for p := rules.Place(1); p < w.numRegisters() && h.daemon.state != daemonDead; p++ {
			if r := h.kernel.Registers[p]; r.State != rules.RegisterVacant {
				s := h.daemon.Status(h.Clock(), h.registers())
				fmt.Fprintf(&b, "; place %d: slot %d, promised %v accepted %v/%d %s committed %d, %s, awaiting %q",
					p, r.Slot, r.Promised, r.Accepted.Ballot, r.Accepted.Seq, slots(r.Accepted.New), r.Committed.Seq, s.At(p).Role, s.At(p).Awaiting)
			}
		}
		if v := h.daemon.view; v != nil {
			fmt.Fprintf(&b, "; view %d/%d %s", v.Instance, v.Epoch(), names(slices.Collect(v.Top.All())))
		}
		b.WriteByte('\n')
	}
	return b.String()
}

func slots(b rules.Bitmap) string {
	var s []string
	for i := range b.All() {
		s = append(s, fmt.Sprint(i))
	}
	return "{" + strings.Join(s, " ") + "}"
}

func names(ms []view.Identity) string {
	var s []string
	for _, m := range ms {
		s = append(s, fmt.Sprintf("%d:%s", m.Slot, m.Name))
	}
	return "{" + strings.Join(s, " ") + "}"
}

func describeRoster(r *rules.Roster) string {
	var s []string
	for i := range r.Entries {
		s = append(s, fmt.Sprintf("%d:%s.%d", r.Entries[i].Slot, r.Entries[i].Name, r.Entries[i].Incarnation%1000))
	}
	return fmt.Sprintf("%x {%s}", r.Version(), strings.Join(s, " "))
}

func describeMessage(m *protocol.Message) string {
	if f := m.Forward; f != nil {
		return fmt.Sprintf("forward to %s: %s", f.To, describeMessage(m.Original()))
	}
	s := fmt.Sprintf("%s instance %d", m.Kind, m.Instance)
	if m.Version != 0 {
		s += fmt.Sprintf(" version %x", m.Version)
	}
	if m.Roster != nil {
		s += " roster " + describeRoster(m.Roster)
	}
	if a := m.Answer; a != nil {
		s += fmt.Sprintf(" %s %s %s", a.Status, a.Leader, a.Why)
	}
	if x := m.State; x != nil {
		s += fmt.Sprintf(" register of %d, quiet %d ms, record %+v", x.Register, x.QuietMS, x.Record)
	}
	return s
}

func describeOperation(c *rules.Operation) string {
	switch c.Kind {
	case rules.OperationVacate:
		return fmt.Sprintf("vacate, now %x", c.Incarnation)
	case rules.OperationJoin:
		return fmt.Sprintf("join instance %d slot %d", c.Instance, c.Slot)
	case rules.OperationHold:
		return fmt.Sprintf("hold %x", c.Rosters)
	case rules.OperationAsk:
		return fmt.Sprintf("ask %v/%d preparing %d new %s old %s window %d", c.Ballot, c.Seq, c.Preparing, slots(c.New), slots(c.Old), c.WindowNS)
	case rules.OperationHeartbeat:
		return fmt.Sprintf("beat %v/%d committed %d new %s old %s now %d silent %s stale %s",
			c.Ballot, c.Seq, c.Heartbeats.Committed, slots(c.New), slots(c.Old), c.Now, slots(c.Silent), slots(c.Stale))
	}
	return fmt.Sprint(c.Kind)
}

func describeEvent(e *protocol.Event) string {
	s := fmt.Sprintf("%s seq %d to %d by %v, %d rounds", e.Kind, e.From, e.To, e.Ballot, e.Rounds)
	if len(e.Joined) > 0 {
		s += fmt.Sprintf(", joined %v", e.Joined)
	}
	if len(e.Removed) > 0 {
		s += fmt.Sprintf(", removed %v", e.Removed)
	}
	if e.Why != "" {
		s += ": " + e.Why
	}
	return s
}

func clip(b []byte) string {
	if len(b) > 300 {
		return string(b[:300]) + "…"
	}
	return string(b)
}
