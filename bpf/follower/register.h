/* SPDX-License-Identifier: GPL-2.0-only OR BSD-2-Clause */
/*
 * Answers heartbeats, prepare requests and probes. A register is the Paxos acceptor state of one node in one group,
 * together with its lease. This is the C version of control/rules/register.go and lease.go, which are the specification
 * and explain the rules.
 *
 * Everything here runs under the lock of the register's level. The verifier allows no calls while a spin lock is held,
 * so all functions are always inlined.
 */
#ifndef RC_REGISTER_H
#define RC_REGISTER_H

#include "state/primitives.h"

#define RC_NS_PER_US 1000ULL
#define RC_NS_PER_MS 1000000ULL

static __always_inline __u32 rc_clamp_us(__s64 ns)
{
	__u64 us = ns > 0 ? (__u64)ns / RC_NS_PER_US : 0;

	return us > 0xffffffff ? 0xffffffff : us;
}

/* rc_agent_age_ms returns the time since the daemon's last sign of life, or RC_NO_AGENT if there has been none. */
static __always_inline __u32 rc_agent_age_ms(const struct rc_group *r, __u64 now)
{
	__u64 at = *(const volatile __u64 *)&r->agent_at; /* The daemon may write concurrently. */
	__s64 age = now - at;
	__u64 ms = age > 0 ? (__u64)age / RC_NS_PER_MS : 0;

	if (at == 0)
		return RC_NO_AGENT;
	return ms < RC_NO_AGENT ? ms : RC_NO_AGENT - 1;
}

/* rc_daemon_silence_ms returns how long the daemon has been silent beyond its announced maximum sleep. */
static __always_inline __u32 rc_daemon_silence_ms(const struct rc_group *r, __u64 now)
{
	__u64 ms = rc_agent_age_ms(r, now), max_sleep = r->health >> 16;

	return (ms - max_sleep) & -rc_less(max_sleep, ms);
}

/* rc_has_roster reports whether the daemon holds the roster with the given version. */
static __always_inline bool rc_has_roster(const struct rc_group *r, __u64 roster)
{
	return roster && (r->rosters[0] == roster || r->rosters[1] == roster || r->rosters[2] == roster ||
			  r->rosters[3] == roster);
}

_Static_assert(RC_ECHO == RC_BEAT + 1 && RC_PROMISE == RC_PREPARE + 1 && RC_ANSWER == RC_PROBE + 1,
	       "the kind of a reply follows the kind of its request");

/* rc_generation implements rules.Ballot.Generation. */
static __always_inline __u16 rc_generation(__u64 ballot)
{
	return ballot >> 48;
}

/*
 * rc_decided_seq returns the number of the last committed view in the generation of the accepted proposal, or 0 if the
 * register knows none. Each generation numbers its own views, so only this number may be compared with accepted.seq.
 */
static __always_inline __u64 rc_decided_seq(const struct rc_group *r)
{
	return r->committed.seq & (rc_nonzero(rc_generation(r->committed.ballot ^ r->accepted.ballot)) - 1);
}

/* rc_make_reply rewrites a request in place into a reply that carries the register's state. */
static __always_inline void rc_make_reply(const struct rc_group *r, struct rc_frame *f, __u64 now)
{
	struct rc_wire_reply *y = &f->reply;

	f->h.kind++;
	f->h.flags &= RC_FLAG_RELAY; /* The reply returns through the same relay. */
	f->h.to = f->h.from;
	f->h.from = bpf_htons(r->slot);
	if (!f->h.flags)
		f->h.via = 0;
	f->h.zero = 0;
	f->h.zero2 = 0;
	y->incarnation = bpf_cpu_to_be64(r->incarnation);
	y->promised = bpf_cpu_to_be64(r->promised);
	y->accepted_ballot = bpf_cpu_to_be64(r->accepted.ballot);
	y->accepted_seq = bpf_cpu_to_be64(r->accepted.seq);
	y->accepted_digest = bpf_cpu_to_be64(r->accepted.digest);
	y->accepted_roster = bpf_cpu_to_be64(r->accepted.roster);
	rc_write_bitmap(y->accepted_new, &r->accepted.new_members);
	rc_write_bitmap(y->accepted_old, &r->accepted.old_members);
	y->committed = bpf_cpu_to_be64(rc_decided_seq(r));
	y->roster = bpf_cpu_to_be64(r->rosters[0]);
	y->silence_us = bpf_htonl(r->silence_us);
	y->agent_age_ms = bpf_htonl(rc_daemon_silence_ms(r, now));
	y->health = bpf_htons((__u16)r->health | RC_HEALTH_STAYS_IN | (r->orphaned ? RC_HEALTH_ORPHANED : 0));
	y->wire_min = RC_WIRE_VERSION;
	y->wire_max = RC_WIRE_VERSION;
	y->below_generation = bpf_htons(r->below.generation);
	y->below_group = bpf_htons(r->below.group);
	y->below_seq = bpf_cpu_to_be64(r->below.seq);
	y->below_digest = bpf_cpu_to_be64(r->below.digest);
	rc_write_bitmap(y->below_members, &r->below.members);
	y->keys[0] = bpf_htonl(r->keys[0]);
	y->keys[1] = bpf_htonl(r->keys[1]);
	y->zero[0] = y->zero[1] = y->zero[2] = 0;
}

/* rc_is_for_register reports whether the frame is for this register. If it is not, it sets o->reason. */
static __always_inline bool rc_is_for_register(const struct rc_group *r, const struct rc_frame *f, struct rc_outcome *o)
{
	__u32 instance = bpf_ntohl(f->h.instance);
	__u16 to = bpf_ntohs(f->h.to);

	if (r->state == RC_STATE_VACANT) {
		o->reason = RC_NOT_MEMBER;
	} else if (r->state == RC_STATE_FROZEN) {
		o->reason = RC_FROZEN;
	} else if (bpf_be64_to_cpu(f->h.cluster) != r->cluster) {
		o->reason = RC_BAD_CLUSTER;
	} else if (instance > r->instance) {
		o->reason = RC_HIGHER_INSTANCE;
		o->wake = RC_WAKE_INSTANCE;
	} else if (instance < r->instance) {
		o->reason = RC_BAD_INSTANCE;
	} else if (f->h.level != r->level || bpf_ntohs(f->h.group) != r->group) {
		o->reason = RC_NOT_MEMBER;
	} else if (to != r->slot && to != RC_TO_ALL) {
		o->reason = RC_BAD_SLOT;
	} else {
		return true;
	}
	return false;
}

/*
 * rc_commit records the view that the heartbeat declares committed, as far as the accepted proposal of the same ballot
 * reveals that view's members.
 */
static __always_inline void rc_commit(struct rc_group *r, const struct rc_frame *f, __u64 ballot)
{
	struct rc_proposal *a = &r->accepted;
	__u64 seq = bpf_be64_to_cpu(f->ask.committed);
	bool same = r->committed.seq == 0 || rc_generation(r->committed.ballot) == rc_generation(ballot);

	if (seq > a->seq)
		seq = a->seq;
	if (a->ballot != ballot || (same && seq <= r->committed.seq))
		return;
	if (seq == a->seq) {
		r->committed.ballot = ballot;
		r->committed.seq = seq;
		r->committed.digest = a->digest;
		r->committed.roster = a->roster;
		r->committed.members = a->new_members;
	} else if (seq == a->seq - 1 && same) {
		r->committed.ballot = ballot;
		r->committed.seq = seq;
		r->committed.digest = 0;
		r->committed.roster = 0;
		r->committed.members = a->old_members;
	}
}

static __always_inline void rc_accept(struct rc_group *r, const struct rc_frame *f, __u64 ballot)
{
	struct rc_proposal *a = &r->accepted;

	a->ballot = ballot;
	a->seq = bpf_be64_to_cpu(f->ask.seq);
	a->digest = bpf_be64_to_cpu(f->ask.digest);
	a->roster = bpf_be64_to_cpu(f->ask.roster);
	rc_read_bitmap(&a->new_members, f->ask.new_members);
	rc_read_bitmap(&a->old_members, f->ask.old_members);
}

/*
 * rc_stays_in reports whether the proposed view directly follows the last committed view and this member is in both.
 * The member then keeps its slot, so it can vote without holding the new roster.
 */
static __always_inline bool rc_stays_in(const struct rc_group *r, const struct rc_frame *f, __u64 ballot)
{
	return r->state == RC_STATE_MEMBER && r->level == 0 && rc_wire_has(f->ask.new_members, r->slot) &&
	       r->committed.seq + 1 == bpf_be64_to_cpu(f->ask.seq) &&
	       rc_generation(r->committed.ballot) == rc_generation(ballot);
}

/*
 * rc_replied_at returns when this node replied to a round, or 0 if the round is not one of the last two that it
 * answered.
 */
static __always_inline __u64 rc_replied_at(const struct rc_group *r, __u64 round)
{
	if (r->echoed[0].round == round)
		return r->echoed[0].at;
	if (r->echoed[1].round == round)
		return r->echoed[1].at;
	return 0;
}

/*
 * rc_up_to_date implements rules.Register.knowsDecided. It reports whether the heartbeat continues from the register's
 * committed view, and declares no later view committed.
 */
static __always_inline bool rc_up_to_date(const struct rc_group *r, const struct rc_frame *f)
{
	const struct rc_commit *c = &r->committed;
	__u64 seq = bpf_be64_to_cpu(f->ask.seq);
	bool continues = seq > c->seq || (seq == c->seq && (!c->digest || c->digest == bpf_be64_to_cpu(f->ask.digest)));

	return continues && c->seq >= bpf_be64_to_cpu(f->ask.committed) &&
	       rc_generation(c->ballot) == rc_generation(bpf_be64_to_cpu(f->h.ballot));
}

/*
 * rc_extend_lease extends this level's lease and the lease of the level above. Both are measured from the time when
 * this node sent the latest reply that the leader acknowledges.
 */
static __always_inline void rc_extend_lease(struct rc_group *r, const struct rc_frame *f, __u64 round, bool behind)
{
	__u32 upper_us = bpf_ntohl(f->ask.upper_us);
	__u64 at = 0, until;

	if (r->state != RC_STATE_MEMBER || !rc_up_to_date(r, f))
		return;
	if (rc_wire_has(f->ask.heard1, r->slot))
		at = rc_replied_at(r, round - 1);
	if (at == 0 && rc_wire_has(f->ask.heard2, r->slot))
		at = rc_replied_at(r, round - 2);
	until = at + bpf_ntohl(f->ask.lease_us) * RC_NS_PER_US;
	if (at != 0 && r->lease_until < until)
		r->lease_until = until;
	if (at != 0 && upper_us != RC_NO_UPPER && !behind)
		r->upper_until = at + upper_us * RC_NS_PER_US;
}

/*
 * rc_read_stale stores the heartbeat's stale bitmap, and returns nonzero if the set of stale or frozen members changed.
 * With RC_FLAG_AWAY, the bitmap lists the accused members instead, and the stale and frozen members are unchanged. The
 * function has no branches, because they would multiply the verifier's paths through all later code.
 */
static __always_inline __u64 rc_read_stale(struct rc_group *r, const struct rc_frame *f)
{
	__u64 away = rc_nonzero(f->h.flags & RC_FLAG_AWAY), frozen = rc_nonzero(f->h.flags & RC_FLAG_FROZEN), changed;

	changed = (frozen ^ r->frozen) & (away ^ 1);
	r->frozen ^= changed;
#pragma unroll
	for (int i = 0; i < RC_WORDS_OF_SLOTS; i++) {
		__u64 word = bpf_be64_to_cpu(f->ask.stale[i]);

		r->accused.word[i] = word & -away;
		changed |= (word ^ r->stale.word[i]) & (away - 1);
		r->stale.word[i] = (r->stale.word[i] & -away) | (word & (away - 1));
	}
	r->away = away;
	return changed;
}

/*
 * rc_upper_lease_valid returns 1 if the lease of the levels above is valid at the time now. It computes the borrow of
 * now - until, because rc_less would treat RC_FOREVER as a time in the past.
 */
static __always_inline __u64 rc_upper_lease_valid(const struct rc_group *r, __u64 now)
{
	__u64 until = r->upper_until;

	return rc_negative((~now & until) | ((~now | until) & (now - until)));
}

/*
 * rc_record_beat stores the heartbeat's timing parameters and epoch, and records the reply that is about to be sent. It
 * returns nonzero if something changed that the daemon must see.
 *
 * If the heartbeat carries an older epoch than the register has, it changes neither the epoch nor the upper lease. This
 * keeps a view from staying valid under a root that has started from an outdated record. A new register begins with the
 * first epoch that it may trust.
 */
static __always_inline __u64 rc_record_beat(struct rc_group *r, const struct rc_frame *f, __u64 now, __u64 ballot,
					    __u64 round, __u32 rail)
{
	const struct rc_wire_ask *a = &f->ask;
	__u32 upper_us = bpf_ntohl(a->upper_us);
	__u64 epoch = bpf_be64_to_cpu(a->epoch);
	__u64 voting = rc_nonzero(r->accepted.seq ^ rc_decided_seq(r)), heard = rc_nonzero(r->beat_at);
	__u64 was_valid = rc_upper_lease_valid(r, r->beat_at);
	__u64 changed = (__u16)(ballot ^ r->beat_ballot) & (voting - 1);
	bool behind;

	r->silence_us = r->beat_at ? rc_clamp_us(now - r->beat_at) : 0;
	if (ballot != r->beat_ballot) {
		r->echoed[0].round = r->echoed[0].at = 0;
		r->echoed[1].round = r->echoed[1].at = 0;
#pragma unroll
		for (int i = 0; i < RC_RAILS; i++)
			r->beat_rails[i] = round - 1;
	}
	r->beat_ballot = ballot;
	r->beat_round = round;
	r->beat_at = now;
	rc_first_on_rail(r->beat_rails, f, rail);
	r->key = f->h.key;
	changed |= r->interval_us ^ bpf_ntohl(a->interval_us);
	r->interval_us = bpf_ntohl(a->interval_us);
	r->lease_us = bpf_ntohl(a->lease_us);
	r->rounds = bpf_ntohs(a->rounds);
	behind = upper_us != RC_NO_UPPER && r->upper_until != RC_FOREVER && epoch < r->epoch;
	if (!behind) {
		changed |= epoch ^ r->epoch;
		r->epoch = epoch;
		r->epoch_digest = bpf_be64_to_cpu(a->epoch_digest);
	}
	changed |= rc_read_stale(r, f);
#pragma unroll
	for (int i = 0; i < 4; i++)
		r->heard.word[i] = bpf_be64_to_cpu(a->heard1[i] | a->heard2[i]);
	if (upper_us == RC_NO_UPPER)
		r->upper_until = RC_FOREVER;
	rc_extend_lease(r, f, round, behind);
	r->echoed[1] = r->echoed[0];
	r->echoed[0].round = round;
	r->echoed[0].at = now;
	return (changed | (was_valid ^ rc_upper_lease_valid(r, now))) & -heard;
}

/*
 * rc_handle_heartbeat is the Paxos accept step. Unless the heartbeat's ballot or round is outdated, it accepts the
 * proposed view if it can, learns which view is committed, and extends the lease. It sets o->reply, so that the caller
 * runs rc_make_reply, unless the frame is a replay or this node has been removed.
 */
static __always_inline void rc_handle_heartbeat(struct rc_group *r, struct rc_frame *f, __u64 now, __u32 rail,
						struct rc_outcome *o)
{
	__u64 ballot = bpf_be64_to_cpu(f->h.ballot);
	__u64 round = bpf_be64_to_cpu(f->h.round);
	__u64 known = r->committed.seq;
	__u16 generation = rc_generation(r->committed.ballot);

	if (ballot < r->promised) {
		o->reason = RC_OLD_BALLOT;
		o->reply = true;
		return;
	}
	if (ballot == r->beat_ballot && round <= r->beat_round) {
		o->reason = RC_OLD_ROUND;
		if (round == r->beat_round && r->state != RC_STATE_OUT &&
		    (rc_first_on_rail(r->beat_rails, f, rail) || bpf_ntohs(f->h.to) == r->slot)) {
			o->reason = RC_BEAT_REPEATED;
			o->reply = true;
		}
		return;
	}
	if (r->state == RC_STATE_OUT) {
		o->reason = RC_OUT;
		return;
	}
	o->reason = RC_BEAT_TAKEN;
	r->promised = ballot;
	rc_commit(r, f, ballot);
	if (r->accepted.ballot < ballot ||
	    (r->accepted.ballot == ballot && r->accepted.seq < bpf_be64_to_cpu(f->ask.seq))) {
		bool holds = rc_has_roster(r, bpf_be64_to_cpu(f->ask.roster));

		if (holds || rc_stays_in(r, f, ballot))
			rc_accept(r, f, ballot);
		else
			o->reason = RC_ROSTER_MISSING;
		if (!holds)
			o->wake |= RC_WAKE_ROSTER;
	}
	if (r->accepted.ballot == ballot && r->accepted.seq == bpf_be64_to_cpu(f->ask.seq))
		rc_read_bitmap(&r->accepted.old_members, f->ask.old_members); /* The view may have become its own anchor. */
	rc_commit(r, f, ballot);
	if (r->committed.seq != known || rc_generation(r->committed.ballot) != generation) {
		o->wake |= RC_WAKE_COMMITTED;
		if (rc_has(&r->committed.members, r->slot)) {
			r->state = RC_STATE_MEMBER;
		} else if (r->state == RC_STATE_MEMBER) {
			r->state = RC_STATE_OUT;
			r->lease_until = 0;
			o->reason = RC_OUT;
			o->wake |= RC_WAKE_REMOVED;
			return;
		}
	}
	o->wake |= rc_nonzero(rc_record_beat(r, f, now, ballot, round, rail)) * RC_WAKE_NEWS;
	o->wake |= r->away * RC_WAKE_AWAY;
	o->reply = true;
}

/*
 * rc_rejects_prepare reports whether to reject a prepare request because the current leader's heartbeats are still
 * recent. This keeps a working group stable, and the safety of every lease depends on it.
 */
static __always_inline bool rc_rejects_prepare(const struct rc_group *r, const struct rc_frame *f, __u64 now)
{
	__s64 hold_off = ((__u64)r->rounds + 1) * r->interval_us * RC_NS_PER_US;
	__s64 silent = now - r->beat_at;
	__u64 prior = bpf_be64_to_cpu(f->ask.prior);

	if (f->h.flags & RC_FLAG_HAND_OVER && (prior == r->promised || (r->away && prior == r->beat_ballot)))
		return false;
	return r->beat_at != 0 && silent < hold_off;
}

/*
 * rc_handle_prepare is the Paxos promise step. It always replies, and the candidate learns from the promised ballot in
 * the reply whether it succeeded.
 */
static __always_inline void rc_handle_prepare(struct rc_group *r, struct rc_frame *f, __u64 now, struct rc_outcome *o)
{
	__u64 ballot = bpf_be64_to_cpu(f->h.ballot);

	if (ballot < r->promised) {
		o->reason = RC_OLD_BALLOT;
	} else if (ballot > r->promised && rc_rejects_prepare(r, f, now)) {
		o->reason = RC_REFUSED;
	} else {
		o->reason = RC_PROMISED;
		r->promised = ballot;
	}
	o->reply = true;
}

/*
 * rc_handle_transfer wakes the daemon if the current leader asks this member to take over leadership. It sends no
 * reply.
 */
static __always_inline void rc_handle_transfer(const struct rc_group *r, const struct rc_frame *f, struct rc_outcome *o)
{
	__u64 ballot = bpf_be64_to_cpu(f->h.ballot);

	if (r->state != RC_STATE_MEMBER || ballot != r->promised || bpf_ntohs(f->h.from) != (__u16)ballot) {
		o->reason = RC_OLD_BALLOT;
		return;
	}
	o->reason = RC_HAND_OVER_TAKEN;
	o->wake = RC_WAKE_HAND_OVER;
}

/*
 * rc_is_major returns 1 if passing a request to the register may be a major write (see rc_version_for). It returns 0
 * for all requests while the view stays the same.
 */
static __always_inline __u64 rc_is_major(const struct rc_group *r, const struct rc_frame *f)
{
	__u64 news = (bpf_be64_to_cpu(f->h.ballot) ^ r->committed.ballot) >> 48; /* the generations */

	news |= bpf_be64_to_cpu(f->ask.committed) ^ r->committed.seq;
	news |= bpf_be64_to_cpu(f->ask.epoch) ^ r->epoch;
	news |= bpf_be64_to_cpu(f->ask.epoch_digest) ^ r->epoch_digest;
	return rc_nonzero(news) & (rc_nonzero(f->h.kind ^ RC_BEAT) ^ 1);
}

/*
 * rc_register_receive implements rules.Register.Receive for a frame that rc_is_for_register has accepted. o->reply must
 * be false on entry. The reply is built in one place, because each inlined copy would add to the verifier's time. The
 * caller must hold the sequence lock that rc_is_major selects.
 */
static __always_inline void rc_register_receive(struct rc_group *r, struct rc_frame *f, __u64 now, __u32 rail,
						struct rc_outcome *o)
{
	switch (f->h.kind) {
	case RC_BEAT:
		rc_handle_heartbeat(r, f, now, rail, o);
		break;
	case RC_PREPARE:
		rc_handle_prepare(r, f, now, o);
		break;
	case RC_PROBE:
		o->reason = RC_PROBE_ANSWERED;
		o->reply = true;
		break;
	case RC_HAND_OVER:
		rc_handle_transfer(r, f, o);
		break;
	default:
		o->reason = RC_BAD_KIND;
	}
	if (o->reply)
		rc_make_reply(r, f, now);
}

#endif
