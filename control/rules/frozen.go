package rules

// A paused VM cannot reply to frames, but it has not failed. For a limited time its host replies on its behalf, so that
// the VM stays in the view of its virtual cluster with the state "frozen".

// AnswerFrozen rewrites a request to the paused VM in the given slot into its host's reply. It returns false if the
// frame is for another slot or has no such reply. In particular, a host cannot accept leadership for a VM.
func (f *Frame) AnswerFrozen(slot uint16) bool {
	kind := map[Kind]Kind{KindHeartbeat: KindReply, KindPrepare: KindPromise, KindProbe: KindAnswer}[f.Kind]
	if kind == 0 || f.To != slot && f.To != ToAll {
		return false
	}
	(&Register{Slot: slot}).reply(0, f, kind)
	f.Reply = Reply{Health: HealthFrozen}
	return true
}

// recordPausedReply handles a reply that a host sent for a paused VM. The reply only keeps the VM from being considered
// silent. It is not a vote, does not count toward a quorum, and does not extend the VM's lease.
func (t *Tally) recordPausedReply(now Time, f *Frame, h *Heard) Outcome {
	stale := f.Ballot != t.Ballot || f.Round > t.Round || f.Round <= max(h.Round, h.Entered)
	switch leads := t.Ballot != 0 && t.Preparing == 0; {
	case f.Kind == KindReply && stale:
		return Outcome{Reason: ReasonStale}
	case f.Kind == KindReply:
		h.Entered, h.InTime = f.Round, 0
		t.Frozen.Set(f.From)
	case leads: // A leader probes only nodes that are about to become voters.
		return Outcome{Reason: ReasonNotAsking}
	case uint64(now-f.Sent) > t.WindowNS:
		return Outcome{Reason: ReasonStale}
	}
	h.AnswerAt = now
	return Outcome{Reason: ReasonAnswerTaken}
}

// FrozenMembers returns the members that are paused VMs, according to the last heartbeat.
func (r *Register) FrozenMembers() Bitmap {
	if r.Frozen == 0 {
		return Bitmap{}
	}
	return r.Stale.Minus(r.Heard)
}
