/* SPDX-License-Identifier: GPL-2.0-only OR BSD-2-Clause */
/*
 * Builds a leader's next heartbeat. This is the C version of control/rules/round.go, which is the specification and
 * explains the rules.
 *
 * The clock or the daemon calls rc_make_beat (leader/replies/local_vote.h). It evaluates all members
 * (leader/replies/sweep.h), builds the heartbeat and votes for it in one step under the level's lock, where the
 * verifier allows no calls.
 */
#ifndef RC_ROUND_H
#define RC_ROUND_H

#include "leader/replies/sweep.h"

/* rc_round_result holds the results of rc_make_beat and rc_deliver_locally other than the frame. */
struct rc_round_result {
	struct rc_bitmap to; /* the recipients of a new heartbeat, including this node */
	__u32 wake;
	enum rc_reason reason; /* the outcome of the frame at this node's register */
};

/* rc_agent_at reads the time of the daemon's last sign of life, which the daemon may write concurrently. */
static __always_inline __u64 rc_agent_at(const struct rc_group *r)
{
	return *(const volatile __u64 *)&r->agent_at;
}

/*
 * rc_may_beat reports whether the register still allows this node to lead, and the daemon is within its grace period.
 */
static __always_inline bool rc_may_beat(const struct rc_tally *t, const struct rc_group *r, __u64 now, __u64 agent_at)
{
	return (r->state == RC_STATE_JOINING || r->state == RC_STATE_MEMBER) && r->promised <= t->ballot &&
	       (__s64)(now - agent_at) <= (__s64)t->beats.grace_ns;
}

/*
 * rc_record_sent starts the next round. The round counts for failure detection only if at least 3/4 of an interval has
 * passed since the last round that counted.
 */
static __always_inline void rc_record_sent(struct rc_tally *t, __u64 now)
{
	__u64 interval = rc_interval(t);

	t->round++;
	if (!t->proposed)
		t->proposed = t->round;
	t->sent_at[t->round & 63] = now;
	t->counted <<= 1;
	if (!t->counted_at || (__s64)(now - t->counted_at) >= (__s64)(interval - interval / 4)) {
		t->counted |= 1;
		t->counted_at = now;
	}
}

/*
 * rc_remaining_us implements rules.Register.RemainingUS. It does not hold the register's lock, because each word is
 * meaningful on its own.
 */
static __always_inline __u32 rc_remaining_us(const struct rc_group *r, __u64 now)
{
	__u64 lease = *(const volatile __u64 *)&r->lease_until;
	__u64 upper = *(const volatile __u64 *)&r->upper_until;
	__u64 until = lease < upper ? lease : upper;
	__u32 us;

	if (*(const volatile enum rc_state *)&r->state != RC_STATE_MEMBER || now >= until)
		return 0;
	if (until == RC_FOREVER)
		return RC_NO_UPPER;
	us = rc_clamp_us(until - now);
	return us < RC_NO_UPPER ? us : RC_NO_UPPER - 1;
}

/*
 * rc_epoch reads the epoch of another level's register without that level's lock, and returns the matching digest. It
 * returns 0 if the register changed during the read. own is a version field of the caller's level, which is stable
 * under the caller's lock. Adding 0 to it serves as a memory barrier.
 */
static __always_inline __u64 rc_epoch(const struct rc_group *r, __u32 *own, __u64 *epoch)
{
	__u32 before = *(const volatile __u32 *)&r->version, after;
	__u64 digest;

	rc_add_with_barrier(own, 0);
	*epoch = *(const volatile __u64 *)&r->epoch;
	digest = *(const volatile __u64 *)&r->epoch_digest;
	rc_add_with_barrier(own, 0);
	after = *(const volatile __u32 *)&r->version;
	return digest & (rc_nonzero((before ^ after) | (before & 1)) - 1);
}

/* rc_plan_retries records which members get a retry in this round, and which members can relay the retries. */
static __always_inline void rc_plan_retries(struct rc_tally *t, const struct rc_sweep *s)
{
#pragma unroll
	for (int i = 0; i < RC_WORDS_OF_SLOTS; i++) {
		__u64 others = t->new_members.word[i] & ~t->beats.kin.word[i] & ~s->self.word[i];
		__u64 doubtful = (s->doubtful.word[i] | t->relayed.word[i]) & others;

		t->doubtful.word[i] = doubtful;
		t->helpers.word[i] = (s->last.word[i] | s->before.word[i]) & others & ~doubtful;
	}
}

/*
 * rc_write_beat writes the heartbeat, except for the round, the tag and the stale bitmap (see
 * rc_resign_if_daemon_away).
 */
static __always_inline void rc_write_beat(const struct rc_level_state *ls, const struct rc_group *upper,
					  const struct rc_sweep *s, struct rc_frame *f, __u64 now)
{
	const struct rc_tally *t = ls->tally;
	const struct rc_group *r = ls->group;
	const struct rc_beats *b = &t->beats;
	__u64 epoch = b->epoch, epoch_digest = b->epoch_digest;
	__u32 upper_us = RC_NO_UPPER;
	__u64 grant_mask = -s->timely, frozen = 0;

#pragma unroll
	for (int i = 0; i < RC_WORDS_OF_SLOTS; i++)
		frozen |= t->frozen.word[i] & t->new_members.word[i];
	if (b->upper && r->level + 1 < RC_LEVELS) {
		epoch_digest = rc_epoch(upper, &ls->tally->version, &epoch);
		upper_us = rc_remaining_us(upper, now);
	}
	f->h.magic = bpf_htonl(RC_MAGIC);
	f->h.version = RC_WIRE_VERSION;
	f->h.kind = RC_BEAT;
	f->h.level = r->level;
	f->h.flags = t->away * RC_FLAG_AWAY | (rc_nonzero(frozen) & ~t->away) * RC_FLAG_FROZEN;
	f->h.tag = 0;
	f->h.cluster = bpf_cpu_to_be64(r->cluster);
	f->h.instance = bpf_htonl(r->instance);
	f->h.group = bpf_htons(r->group);
	f->h.from = bpf_htons(r->slot);
	f->h.to = bpf_htons(RC_TO_ALL);
	f->h.key = b->key;
	f->h.zero = 0;
	f->h.via = 0;
	f->h.zero2 = 0;
	f->h.ballot = bpf_cpu_to_be64(t->ballot);
	f->h.sent = bpf_cpu_to_be64(now);
	f->ask.seq = bpf_cpu_to_be64(t->seq);
	f->ask.committed = bpf_cpu_to_be64(b->committed);
	f->ask.digest = bpf_cpu_to_be64(b->digest);
	f->ask.roster = bpf_cpu_to_be64(b->roster);
	f->ask.epoch = bpf_cpu_to_be64(epoch);
	f->ask.epoch_digest = bpf_cpu_to_be64(epoch_digest);
	f->ask.interval_us = bpf_htonl(b->interval_us);
	f->ask.rounds = bpf_htons((__u16)b->rounds);
	f->ask.zero = 0;
	f->ask.lease_us = bpf_htonl(b->lease_us);
	f->ask.upper_us = bpf_htonl(upper_us);
	rc_write_bitmap(f->ask.new_members, &t->new_members);
	rc_write_bitmap(f->ask.old_members, &t->old_members);
#pragma unroll
	for (int i = 0; i < RC_WORDS_OF_SLOTS; i++) {
		__u64 eligible = t->new_members.word[i] & ~b->withheld.word[i] & grant_mask;

		f->ask.heard1[i] = bpf_cpu_to_be64(s->last.word[i] & eligible);
		f->ask.heard2[i] = bpf_cpu_to_be64(s->before.word[i] & eligible);
	}
}

/*
 * rc_resign_if_daemon_away makes this heartbeat the last one of the ballot if the daemon is unresponsive. It also
 * writes the stale bitmap, which in a last heartbeat lists the accused members.
 */
static __always_inline void rc_resign_if_daemon_away(struct rc_tally *t, const struct rc_sweep *s, struct rc_frame *f,
						     __u64 agent_at, struct rc_round_result *out)
{
	__u64 away = rc_daemon_away(t, s, agent_at);

	t->away = away;
	t->beating = away ^ 1;
	out->wake |= away * RC_WAKE_ROUNDS;
#pragma unroll
	for (int i = 0; i < RC_WORDS_OF_SLOTS; i++)
		f->ask.stale[i] = bpf_cpu_to_be64((s->stale.word[i] & (away - 1)) | (s->accused.word[i] & -away));
}

/* rc_due returns 1 if a heartbeat is due, and 0 otherwise. A heartbeat may be a quarter of an interval early. */
static __always_inline __u64 rc_due(__s64 late, __s64 interval)
{
	return ~(__u64)(late + interval / 4) >> 63;
}

/* rc_advance_due_time schedules the next heartbeat after one that was due. */
static __always_inline void rc_advance_due_time(struct rc_tally *t, __u64 now, __s64 late, __s64 interval)
{
	if (late < 0 || late >= interval)
		t->due_at = now + interval;
	else
		t->due_at += interval;
}

/*
 * rc_build_beat implements rules.Tally.Heartbeat, except for the leader's own vote. The caller must hold the level's lock.
 */
static __always_inline bool rc_build_beat(struct rc_level_state *ls, const struct rc_group *upper, struct rc_frame *f,
					  struct rc_frame *scratch, __u64 now, struct rc_round_result *out)
{
	struct rc_tally *t = ls->tally;
	struct rc_sweep *s = (void *)scratch;
	struct rc_group *r = ls->group;
	__s64 interval = rc_interval(t), late = now - t->due_at;
	__u64 agent_at = rc_agent_at(r);
	__u64 proposes, notify_removed;

	if (!(t->beating & (rc_due(late, interval) | t->ordered)))
		return false;
	t->ordered = 0;
	out->wake = rc_sweep(t, r, s, now) * RC_WAKE_ROUNDS;
	if (rc_lost_quorum(t, s) || !rc_may_beat(t, r, now, agent_at)) {
		t->beating = 0;
		out->wake = RC_WAKE_ROUNDS;
		return false;
	}
	rc_resign_if_daemon_away(t, s, f, agent_at, out);
	rc_plan_retries(t, s);
	rc_record_sent(t, now);
	if (rc_due(late, interval))
		rc_advance_due_time(t, now, late, interval);
	rc_write_beat(ls, upper, s, f, now);
	f->h.round = bpf_cpu_to_be64(t->round);
	proposes = rc_decided(t) ? 0 : ~0ULL;
	notify_removed = t->round <= t->beats.tell ? ~0ULL : 0;
#pragma unroll
	for (int i = 0; i < RC_WORDS_OF_SLOTS; i++)
		out->to.word[i] = t->new_members.word[i] | (t->old_members.word[i] & proposes) |
				  (t->beats.parted.word[i] & notify_removed);
	return true;
}

#endif
