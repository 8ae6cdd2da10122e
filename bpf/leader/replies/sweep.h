/* SPDX-License-Identifier: GPL-2.0-only OR BSD-2-Clause */
/*
 * How a leader judges its members by the rounds so far: the twin of control/rules/sweep.go, which is the
 * specification and says why. The loops over all slots have no branches (bits.h), and are several, since
 * one would need more registers than there are.
 */
#ifndef RC_SWEEP_H
#define RC_SWEEP_H

#include "packet/serve.h"

/* rules.LastRounds */
static __always_inline __u64 rc_last_rounds(__u64 n)
{
	return ((1ULL << (n & 63)) - 1) | ~rc_within(n);
}

/* rules.Heard.Aligned */
static __always_inline __u64 rc_aligned(__u64 history, __u64 age)
{
	return history << (age & 63) & rc_within(age);
}

/* What one beat needs to know of the members. It has its place in the beat's room, since the stack has none. */
struct rc_sweep {
	__u64 over;
	__u64 accusing;
	__u64 answered;		   /* rounds that anybody else answered */
	__u64 newest;		   /* the bit of the newest round that is over */
	__u64 one, some, all;	   /* who was last heard of in these rounds, or before, missed one, some, k */
	struct rc_bitmap self;	   /* the leader alone */
	struct rc_bitmap last;	   /* echoed the last round in time */
	struct rc_bitmap before;   /* … the one before */
	struct rc_bitmap with;	   /* answered the newest round that is over */
	struct rc_bitmap doubtful; /* missed a round since their last answer */
	struct rc_bitmap accused;  /* fell, and their leases have ended */
	struct rc_bitmap stale;	   /* whose daemons are silent, or who are frozen */
};

_Static_assert(sizeof(struct rc_sweep) <= RC_FRAME_LEN, "a sweep fits into the room for a frame");

static __always_inline __u64 rc_interval(const struct rc_tally *t)
{
	return t->beats.interval_us * RC_NS_PER_US;
}

/* 1 or 0 */
static __always_inline __u64 rc_decided(const struct rc_tally *t)
{
	return rc_nonzero(t->beats.committed ^ t->seq) ^ 1;
}

/* rules.Tally.decides: 1 or 0 */
static __always_inline __u64 rc_decides_next(const struct rc_tally *t, __u32 level, const struct rc_bitmap *have)
{
	return rc_decides(level, have, &t->new_members) & rc_decides(level, have, &t->old_members);
}

/* rules.Tally.over */
static __always_inline __u64 rc_over(const struct rc_tally *t, __u64 now)
{
	__u64 interval = rc_interval(t), ripe = interval - interval / 8, over = 0;

	for (__u32 b = 0; b < 64; b++) {
		__u64 at;

		rc_opaque(b);
		at = t->sent_at[(t->round - b) & 63];
		over |= (t->counted >> b & 1 & ~rc_less(now - at, ripe)) << b;
	}
	return over;
}

/* Finds those who echoed the last round in time, and the one before. */
static __always_inline void rc_look_for_echoes(const struct rc_tally *t, struct rc_sweep *s, __u32 word)
{
	__u64 all = t->new_members.word[word] | t->old_members.word[word], last = 0, before = 0;
	const struct rc_heard *h = &t->heard[word * 64];

	rc_opaque(s);
	for (__u32 b = 0; b < 64; b++, h++) {
		__u64 in_time = rc_aligned(h->in_time, t->round - h->round);

		rc_opaque(h);
		last |= (in_time & 1) << b;
		before |= (in_time >> 1 & 1) << b;
	}
	s->last.word[word] = last & all;
	s->before.word[word] = before & all;
}

/* Finds the rounds that anybody else answered, and those who answered the newest that is over. */
static __always_inline void rc_look_for_answers(const struct rc_tally *t, struct rc_sweep *s, __u32 word)
{
	__u64 others = (t->new_members.word[word] | t->old_members.word[word]) & ~s->self.word[word];
	__u64 accusers = others & ~t->beats.kin.word[word], with = 0, answered = 0;
	const struct rc_heard *h = &t->heard[word * 64];

	rc_opaque(s);
	for (__u32 b = 0; b < 64; b++, h++) {
		__u64 rounds = rc_aligned(h->answered, t->round - h->round);

		rc_opaque(h);
		answered |= rounds & -(accusers >> b & 1);
		with |= (rounds >> s->newest & ~(__u64)h->strayed & 1) << b;
	}
	s->with.word[word] = (with & others) | s->self.word[word];
	s->answered |= answered;
}

/*
 * The last round that a member may have entered or answered in to have missed n of those that accuse. Whether
 * one did is thus a comparison, and not a count for each.
 */
static __always_inline __u64 rc_too_old(const struct rc_tally *t, __u64 accusing, __u64 n)
{
	/* the most rounds of which fewer than n accuse: below 64, or all there ever were */
	__u64 fewer = rc_less(rc_count(accusing), n) << 62;

#pragma nounroll
	for (int bit = 5; bit >= 0; bit--)
		fewer |= rc_less(rc_count(accusing & rc_last_rounds(fewer | 1ULL << bit)), n) << bit;
	return t->round - fewer - rc_nonzero(n);
}

/* Finds those who missed too many rounds, and returns whether they are others than before. */
static __always_inline __u64 rc_judge_silence(struct rc_tally *t, struct rc_sweep *s, __u32 word)
{
	__u64 not_one = 0, not_some = 0, not_all = 0, suspects, fallen, changed;
	__u64 others = t->new_members.word[word] & ~s->self.word[word];
	const struct rc_heard *h = &t->heard[word * 64];

	rc_opaque(s);
	for (__u32 b = 0; b < 64; b++, h++) {
		__u64 since = h->round, entered = h->entered;

		rc_opaque(h);
		since += (entered - since) & rc_negative_mask(since - entered);
		not_one |= rc_less(s->one, since) << b;
		not_some |= rc_less(s->some, since) << b;
		not_all |= rc_less(s->all, since) << b;
	}
	suspects = others & ~not_some;
	fallen = others & ~not_all;
	changed = (t->suspects.word[word] ^ suspects) | (t->fallen.word[word] ^ fallen);
	t->suspects.word[word] = suspects;
	t->fallen.word[word] = fallen;
	s->doubtful.word[word] = ~not_one;
	return changed;
}

/* Finds members whose leases have ended, and those whose daemons are silent. rules.Tally.memberLeaseEnded, stale */
static __always_inline void rc_judge_agents(const struct rc_tally *t, struct rc_sweep *s, __u32 word, __u64 now)
{
	__u64 long_ago = now - t->beats.lease_us * RC_NS_PER_US * 5 / 4, stale_ms = t->beats.stale_ms;
	__u64 calm = -rc_negative(now - t->beats.calm_until), lately = 0, stale = 0;
	const struct rc_heard *h = &t->heard[word * 64];

	rc_opaque(s);
	for (__u32 b = 0; b < 64; b++, h++) {
		__u64 echo_at = h->echo_at, answered = h->answered;

		rc_opaque(h);
		lately |= rc_negative((long_ago - echo_at) & -echo_at) << b;
		stale |= rc_negative((stale_ms - h->agent_age_ms) & (answered | -answered)) << b;
	}
	s->accused.word[word] = t->fallen.word[word] & ~(lately | calm);
	s->stale.word[word] = t->new_members.word[word] & (stale | t->frozen.word[word]);
}

/* rules.Tally.alone: 1 or 0 */
static __always_inline __u64 rc_alone(const struct rc_tally *t, __u32 level, const struct rc_sweep *s)
{
	__u64 voters = 0, undecided = rc_decided(t) - 1;

	rc_opaque(s);
#pragma nounroll
	for (int i = 0; i < RC_WORDS_OF_SLOTS; i++)
		voters += rc_count((t->new_members.word[i] | (t->old_members.word[i] & undecided)) & rc_voters(level, i));
	return rc_less(voters, 3) & rc_decides_next(t, level, &s->self);
}

/* rules.Tally.quorate; false: lost */
static __always_inline bool rc_quorate(struct rc_tally *t, __u32 level, const struct rc_sweep *s)
{
	__u64 since;

	rc_opaque(s);
	if (!s->over || (t->seq == t->beats.began && !rc_decided(t)))
		return true;
	if (rc_decides_next(t, level, &s->with)) {
		t->quorum_at = t->round - s->newest;
		return true;
	}
	since = t->round - t->quorum_at;
	return rc_count(s->over & rc_last_rounds(since)) < t->beats.rounds;
}

/* rules.Tally.away: 1 or 0 */
static __always_inline __u64 rc_away(struct rc_tally *t, const struct rc_sweep *s, __u64 agent_at)
{
	__u64 waits = (rc_nonzero(t->quorate) & (rc_decided(t) ^ 1)) | (agent_at - t->report_at) >> 63;
	__u64 doubtful = 0, since, unseen;

	rc_opaque(s);
#pragma unroll
	for (int i = 0; i < RC_WORDS_OF_SLOTS; i++) {
		waits |= rc_nonzero(t->fallen.word[i]);
		doubtful |= t->suspects.word[i] & ~s->accused.word[i];
	}
	since = (t->round - t->attended) & -(waits & (rc_less(t->sent_at[t->round & 63], agent_at) ^ 1));
	t->attended = t->round - since;
	unseen = rc_count(s->over & rc_last_rounds(since));
	return rc_less(t->beats.patience, unseen) &
	       ((rc_nonzero(doubtful) ^ 1) | rc_less((t->beats.rounds + 1) / 2, unseen));
}

/* rules.SuspectAt */
static __always_inline __u64 rc_suspect_at(__u64 level, __u64 rounds)
{
	rounds -= 2 * level;
	return (rounds + 1) / 2 * (rc_negative(rounds) ^ 1);
}

/* Looks at all members, and judges them: the first half of rules.Tally.Sweep. 1: somebody's state changed. */
static __always_inline __u64 rc_sweep(struct rc_tally *t, const struct rc_group *r, struct rc_sweep *s, __u64 now)
{
	__u64 changed = 0;

	s->over = rc_over(t, now);
	s->newest = rc_lowest(s->over) & 63;
	s->answered = 0;
#pragma nounroll
	for (int i = 0; i < RC_WORDS_OF_SLOTS; i++) {
		s->self.word[i] = (rc_nonzero((__u64)(r->slot >> 6) ^ i) ^ 1) << (r->slot & 63);
		rc_look_for_echoes(t, s, i);
		rc_look_for_answers(t, s, i);
	}
	s->accusing = s->over & (s->answered | -rc_alone(t, r->level, s));
	s->one = rc_too_old(t, s->accusing, 1);
	s->some = rc_too_old(t, s->accusing, rc_suspect_at(r->level, t->beats.rounds));
	s->all = rc_too_old(t, s->accusing, t->beats.rounds);
#pragma nounroll
	for (int i = 0; i < RC_WORDS_OF_SLOTS; i++) {
		changed |= rc_judge_silence(t, s, i);
		rc_judge_agents(t, s, i, now);
	}
	return rc_nonzero(changed);
}

#endif
