/* SPDX-License-Identifier: GPL-2.0-only OR BSD-2-Clause */
/*
 * Counts heartbeat replies, promises and probe replies. A tally is the vote and progress tracker of a leader or
 * candidate, and rc_count_heartbeat_reply is where a heartbeat reply is counted.
 *
 * This is the C version of control/rules/tally.go, which is the specification and explains the rules. Everything here
 * runs under the lock of the tally's level.
 */
#ifndef RC_TALLY_H
#define RC_TALLY_H

#include "state/primitives.h"

static __always_inline bool rc_is_reply(__u8 kind)
{
	return kind == RC_ECHO || kind == RC_PROMISE || kind == RC_ANSWER;
}

/*
 * rc_record_higher_ballot records that a member has promised a ballot above the tally's. It returns true if that ballot
 * is the highest so far.
 */
static __always_inline bool rc_record_higher_ballot(struct rc_tally *t, __u64 by)
{
	if (by <= t->ballot || by <= t->outbid)
		return false;
	t->outbid = by;
	return true;
}

/* rc_record_reply stores the content of a member's newest reply. */
static __always_inline void rc_record_reply(struct rc_tally *t, struct rc_member *m, struct rc_heard *h,
					    const struct rc_frame *f, __u64 now)
{
	const struct rc_wire_reply *y = &f->reply;

	h->echo_at = now;
	/* This yields RC_NO_AGENT if the member's daemon has exited. */
	h->agent_age_ms = bpf_ntohl(y->agent_age_ms) | -(bpf_ntohs(y->health) / RC_HEALTH_ORPHANED);
	h->strayed = bpf_be64_to_cpu(y->promised) > t->ballot;
	rc_clear(&t->frozen, bpf_ntohs(f->h.from));
	m->round = bpf_be64_to_cpu(f->h.round);
	m->echo_at = now;
	m->rtt_ns = now - bpf_be64_to_cpu(f->h.sent);
	m->promised = bpf_be64_to_cpu(y->promised);
	m->accepted.ballot = bpf_be64_to_cpu(y->accepted_ballot);
	m->accepted.seq = bpf_be64_to_cpu(y->accepted_seq);
	m->accepted.digest = bpf_be64_to_cpu(y->accepted_digest);
	m->accepted.roster = bpf_be64_to_cpu(y->accepted_roster);
	rc_read_bitmap(&m->accepted.new_members, y->accepted_new);
	rc_read_bitmap(&m->accepted.old_members, y->accepted_old);
	m->committed = bpf_be64_to_cpu(y->committed);
	m->roster = bpf_be64_to_cpu(y->roster);
	m->silence_us = bpf_ntohl(y->silence_us);
	m->agent_age_ms = bpf_ntohl(y->agent_age_ms);
	m->health = bpf_ntohs(y->health);
	m->wire_min = y->wire_min;
	m->wire_max = y->wire_max;
	m->below.seq = bpf_be64_to_cpu(y->below_seq);
	m->below.digest = bpf_be64_to_cpu(y->below_digest);
	rc_read_bitmap(&m->below.members, y->below_members);
	m->below.generation = bpf_ntohs(y->below_generation);
	m->below.group = bpf_ntohs(y->below_group);
	m->keys[0] = bpf_ntohl(y->keys[0]);
	m->keys[1] = bpf_ntohl(y->keys[1]);
}

/* rc_check_incarnation reports whether the reply comes from the incarnation that the roster lists. */
static __always_inline bool rc_check_incarnation(const struct rc_frame *f, __u64 expected, struct rc_outcome *o)
{
	__u64 incarnation = bpf_be64_to_cpu(f->reply.incarnation);

	if (incarnation == expected)
		return true;
	o->reason = RC_STRANGER;
	return false;
}

/* rc_in_time reports whether a reply arrived within the tally's window after its request was sent. */
static __always_inline bool rc_in_time(const struct rc_tally *t, const struct rc_frame *f, __u64 now)
{
	return now - bpf_be64_to_cpu(f->h.sent) <= t->window_ns;
}

/*
 * rc_record_round adds the answered round to the member's history. It returns false if the reply is too old or a
 * duplicate.
 */
static __always_inline bool rc_record_round(struct rc_tally *t, struct rc_member *m, struct rc_heard *h,
					    const struct rc_frame *f, __u64 now, __u64 in_time, __u64 by_rail,
					    struct rc_outcome *o)
{
	__u64 round = bpf_be64_to_cpu(f->h.round);

	if (round > h->round || h->answered == 0) {
		__u64 shift = round - h->round;

		if (h->answered == 0 || shift > 63) {
			h->answered = 0;
			h->in_time = 0;
		} else {
			h->answered <<= shift;
			h->in_time <<= shift;
		}
		h->round = round;
		h->answered |= 1;
		h->in_time |= in_time;
		rc_record_reply(t, m, h, f, now);
	} else {
		__u64 back = h->round - round;

		if (back > 63) {
			o->reason = RC_STALE;
			return false;
		}
		if (h->answered >> back & 1) {
			o->reason = RC_REPLAYED + by_rail * (RC_ECHO_REPEATED - RC_REPLAYED);
			return false;
		}
		h->answered |= 1ULL << back;
		h->in_time |= in_time << back;
		h->echo_at = now;
	}
	return true;
}

/* rc_history_of returns the history of a reply's sender. The caller must have validated the sender's slot. */
static __always_inline struct rc_heard *rc_history_of(struct rc_tally *t, const struct rc_frame *f)
{
	return &t->heard[rc_index(bpf_ntohs(f->h.from), RC_SLOTS)];
}

/* rc_record_path records whether the member's newest round was answered only through a relay. */
static __always_inline void rc_record_path(struct rc_tally *t, const struct rc_heard *h, const struct rc_frame *f)
{
	__u32 from = bpf_ntohs(f->h.from) & (RC_SLOTS - 1);
	__u64 *word = &t->relayed.word[from >> 6], bit = 1ULL << (from & 63);
	__u64 round = bpf_be64_to_cpu(f->h.round);

	if (round < h->round)
		return;
	if (!(f->h.flags & RC_FLAG_RELAY))
		*word &= ~bit;
	else if (round > h->round)
		*word |= bit;
}

/* RC_FOLLOWS is true if the bitmap second directly follows the bitmap first in a struct. */
#define RC_FOLLOWS(type, first, second) \
	(__builtin_offsetof(type, second) == __builtin_offsetof(type, first) + sizeof(struct rc_bitmap))

/*
 * rc_electorates returns the members of the view and of its anchor, as an array of two. A loop over them needs only one
 * copy of rc_has_quorum, which is expensive to verify.
 */
static __always_inline const struct rc_bitmap *rc_electorates(const struct rc_tally *t)
{
	_Static_assert(RC_FOLLOWS(struct rc_tally, new_members, old_members), "the two bitmaps form an array");

	return (const void *)t + __builtin_offsetof(struct rc_tally, new_members);
}

/* rc_votes_decide returns 1 if the votes are a quorum of both the view and its anchor, and 0 otherwise. */
static __always_inline __u64 rc_votes_decide(const struct rc_tally *t, __u32 level)
{
	__u64 both = 1;

#pragma nounroll
	for (int i = 0; i < 2; i++)
		both &= rc_has_quorum(level, &t->votes, &rc_electorates(t)[i]);
	return both;
}

/*
 * rc_count_heartbeat_reply counts a heartbeat reply, and the member's vote if the member has accepted the current
 * proposal.
 */
static __always_inline void rc_count_heartbeat_reply(struct rc_tally *t, struct rc_member *m, const struct rc_frame *f,
						     __u64 now, __u32 rail, __u64 expected, struct rc_outcome *o)
{
	__u64 below_seq, below_digest, by_rail;
	__u16 below_generation;
	struct rc_heard *h = rc_history_of(t, f);

	if (bpf_be64_to_cpu(f->h.ballot) != t->ballot || bpf_be64_to_cpu(f->h.round) > t->round) {
		o->reason = RC_STALE;
		return;
	}
	if (!rc_check_incarnation(f, expected, o))
		return;
	by_rail = rc_first_on_rail(h->rails, f, rail);
	rc_record_path(t, h, f);
	below_generation = m->below.generation;
	below_seq = m->below.seq;
	below_digest = m->below.digest;
	/* A reply from a member that has promised a higher ballot shows that it is alive, but earns it no lease. */
	if (!rc_record_round(t, m, h, f, now, rc_in_time(t, f, now) && bpf_be64_to_cpu(f->reply.promised) <= t->ballot,
			     by_rail, o))
		return;
	o->reason = f->h.flags & RC_FLAG_RELAY ? RC_RELAYED_ECHO : RC_ECHO_TAKEN;
	if (rc_record_higher_ballot(t, bpf_be64_to_cpu(f->reply.promised)))
		o->wake |= RC_WAKE_OUTBID;
	if (m->below.generation != below_generation || m->below.seq != below_seq || m->below.digest != below_digest) {
		o->wake |= RC_WAKE_REPORT;
		t->report_at = now;
	}
	if (bpf_be64_to_cpu(f->reply.accepted_ballot) != t->ballot ||
	    bpf_be64_to_cpu(f->reply.accepted_seq) != t->seq)
		return;
	if (!rc_has(&t->votes, bpf_ntohs(f->h.from))) {
		rc_set(&t->votes, bpf_ntohs(f->h.from));
		if (t->latest < bpf_be64_to_cpu(f->h.round))
			t->latest = bpf_be64_to_cpu(f->h.round);
	}
	if (!t->quorate && rc_votes_decide(t, f->h.level)) {
		t->quorate = t->latest ? t->latest : 1;
		o->wake |= RC_WAKE_QUORUM;
	}
}

/*
 * rc_count_promise counts a member's promise for the candidate's ballot, or records that the member has promised a
 * higher one.
 */
static __always_inline void rc_count_promise(struct rc_tally *t, struct rc_member *m, const struct rc_frame *f,
					     __u64 now, __u64 expected, struct rc_outcome *o)
{
	__u64 promised = bpf_be64_to_cpu(f->reply.promised);
	__u32 from = bpf_ntohs(f->h.from);

	if (bpf_be64_to_cpu(f->h.ballot) != t->ballot) {
		o->reason = RC_STALE;
		return;
	}
	if (!rc_check_incarnation(f, expected, o))
		return;
	if (rc_has(&t->promises, from)) {
		o->reason = RC_REPLAYED;
		return;
	}
	o->reason = RC_PROMISE_TAKEN;
	o->wake = RC_WAKE_PROMISE;
	rc_record_reply(t, m, rc_history_of(t, f), f, now);
	if (promised == t->ballot)
		rc_set(&t->promises, from);
	else if (rc_record_higher_ballot(t, promised))
		o->wake |= RC_WAKE_OUTBID;
}

/* rc_record_probe_reply records the arrival of a timely probe reply, which shows liveness under any ballot. */
static __always_inline void rc_record_probe_reply(struct rc_tally *t, struct rc_member *m, const struct rc_frame *f,
						  __u64 now, __u64 expected, struct rc_outcome *o)
{
	if (!rc_in_time(t, f, now)) {
		o->reason = RC_STALE;
		return;
	}
	if (!rc_check_incarnation(f, expected, o))
		return;
	rc_history_of(t, f)->answer_at = now;
	o->reason = RC_ANSWER_TAKEN;
}

/*
 * rc_record_paused_reply handles a reply that a host sent on behalf of a paused VM. It shows liveness but carries no
 * vote.
 */
static __always_inline void rc_record_paused_reply(struct rc_tally *t, const struct rc_frame *f, __u64 now,
						   struct rc_outcome *o)
{
	struct rc_heard *h = rc_history_of(t, f);
	__u64 round = bpf_be64_to_cpu(f->h.round);

	o->reason = RC_STALE;
	if (f->h.kind == RC_ECHO) {
		if (bpf_be64_to_cpu(f->h.ballot) != t->ballot || round > t->round || round <= h->round || round <= h->entered)
			return;
		h->entered = round;
		h->in_time = 0;
		rc_set(&t->frozen, bpf_ntohs(f->h.from));
	} else if (t->ballot && !t->preparing) {
		o->reason = RC_NOT_ASKING;
		return;
	} else if (!rc_in_time(t, f, now)) {
		return;
	}
	h->answer_at = now;
	o->reason = RC_ANSWER_TAKEN;
}

/*
 * rc_tally_receive implements rules.Tally.Receive. m is the member in the sender's slot, or null if the slot is out of
 * range.
 */
static __always_inline void rc_tally_receive(struct rc_tally *t, struct rc_member *m, const struct rc_frame *f,
					     __u64 now, __u32 rail, struct rc_outcome *o)
{
	__u64 expected = m ? *(volatile __u64 *)&m->expected : 0; /* The daemon may write concurrently. */
	__u8 kind = f->h.kind;

	if (!m || !expected) {
		o->reason = RC_BAD_SLOT;
		return;
	}
	if (f->reply.health & bpf_htons(RC_HEALTH_FROZEN)) {
		rc_record_paused_reply(t, f, now, o);
	} else if (kind == RC_ANSWER) {
		rc_record_probe_reply(t, m, f, now, expected, o);
	} else if (!t->ballot || (kind == RC_PROMISE) != (t->preparing != 0)) {
		o->reason = RC_NOT_ASKING;
	} else if (kind == RC_PROMISE) {
		rc_count_promise(t, m, f, now, expected, o);
	} else {
		rc_count_heartbeat_reply(t, m, f, now, rail, expected, o);
	}
}

#endif
