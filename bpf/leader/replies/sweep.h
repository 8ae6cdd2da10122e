/* SPDX-License-Identifier: GPL-2.0-only OR BSD-2-Clause */
/*
 * The leader's failure detector, which evaluates all members from the reply history. This is the C version of
 * control/rules/sweep.go, which is the specification and explains the rules.
 *
 * In a mask of rounds, bit i stands for round t->round - i. The loops over all slots have no branches (see
 * state/bits.h). There are several loops because a single one would need more CPU registers than BPF has.
 */
#ifndef RC_SWEEP_H
#define RC_SWEEP_H

#include "packet/serve.h"

/* rc_last_rounds implements rules.LastRounds: it returns the mask of the last n rounds. */
static __always_inline __u64 rc_last_rounds(__u64 n)
{
	return ((1ULL << (n & 63)) - 1) | ~rc_below_64_mask(n);
}

/* rc_aligned implements rules.Heard.Aligned: it shifts a history that is age rounds old to the current round. */
static __always_inline __u64 rc_aligned(__u64 history, __u64 age)
{
	return history << (age & 63) & rc_below_64_mask(age);
}

/* rc_sweep holds the results of one sweep. It is stored in the heartbeat's scratch space, because the stack is full. */
struct rc_sweep {
	__u64 over;      /* the rounds that count and have ended */
	__u64 newest;    /* the bit position of the newest of them */
	__u64 window;    /* the k newest of them */
	__u64 timely;    /* 1 if a quorum answered the last round in time, and 0 otherwise */
	__u64 witnessed; /* 1 if one quorum has answered all rounds of the window, and 0 otherwise */
	/*
	 * A member that was last heard in or before one of these rounds has missed one round, has missed enough rounds to
	 * be a suspect, or has failed.
	 */
	__u64 missed_one, suspect, failed;
	struct rc_bitmap self;       /* only the leader's slot */
	struct rc_bitmap before;     /* members that answered the round before the last one in time */
	struct rc_bitmap last;       /* members that answered the last round in time */
	/*
	 * The first two sets are needed only before the other two are computed. They share their room, because a sweep
	 * must fit into a frame.
	 */
	union {
		struct {
			struct rc_bitmap responders; /* members that answered the newest round that has ended */
			struct rc_bitmap witnesses;  /* responders that missed no round of the window */
		};
		struct {
			struct rc_bitmap doubtful; /* members that missed a round since their last reply */
			struct rc_bitmap accused;  /* failed members whose leases have expired */
		};
	};
	struct rc_bitmap stale;      /* members whose daemon is silent or whose VM is paused */
};

_Static_assert(sizeof(struct rc_sweep) <= RC_FRAME_LEN, "a sweep fits into the room for a frame");

static __always_inline __u64 rc_interval(const struct rc_tally *t)
{
	return t->beats.interval_us * RC_NS_PER_US;
}

/* rc_decided returns 1 if the current proposal is committed, and 0 otherwise. */
static __always_inline __u64 rc_decided(const struct rc_tally *t)
{
	return rc_nonzero(t->beats.committed ^ t->seq) ^ 1;
}

/* rc_starting returns 1 if the current proposal is the group's first view and is not committed, and 0 otherwise. */
static __always_inline __u64 rc_starting(const struct rc_tally *t)
{
	return (rc_nonzero(t->seq ^ t->beats.began) | rc_decided(t)) ^ 1;
}

_Static_assert(RC_FOLLOWS(struct rc_sweep, last, responders) && RC_FOLLOWS(struct rc_sweep, responders, witnesses),
	       "rc_find_quorums indexes these bitmaps as an array");

/* The positions of the bits in the result of rc_find_quorums. */
enum { RC_QUORUM_OF_LAST = 0, RC_QUORUM_OF_RESPONDERS = 2, RC_QUORUM_OF_WITNESSES = 4 };

/*
 * rc_find_quorums returns a bit for each of s->last, s->responders and s->witnesses, which is set if those members are
 * a quorum of both the view and its anchor. The other bits have no meaning.
 */
static __always_inline __u64 rc_find_quorums(const struct rc_tally *t, __u32 level, const struct rc_sweep *s)
{
	const struct rc_bitmap *have = (const void *)s + __builtin_offsetof(struct rc_sweep, last);
	__u64 quorums = 0;

#pragma nounroll
	for (__u64 i = 0; i < 6; i++) {
		rc_opaque(i);
		quorums |= rc_has_quorum(level, &have[i / 2], &rc_electorates(t)[i % 2]) << i;
	}
	return quorums & quorums >> 1;
}

/* rc_ended_rounds returns the mask of rounds that count and were sent at least 7/8 of an interval ago. */
static __always_inline __u64 rc_ended_rounds(const struct rc_tally *t, __u64 now)
{
	__u64 interval = rc_interval(t), min_age = interval - interval / 8, over = 0;

	for (__u32 b = 0; b < 64; b++) {
		__u64 at;

		rc_opaque(b);
		at = t->sent_at[(t->round - b) & 63];
		over |= (t->counted >> b & 1 & ~rc_less(now - at, min_age)) << b;
	}
	return over;
}

/* rc_find_timely_replies fills in one word of s->last and s->before. */
static __always_inline void rc_find_timely_replies(const struct rc_tally *t, struct rc_sweep *s, __u32 word)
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

/* rc_find_responders fills in one word of s->responders and s->witnesses. */
static __always_inline void rc_find_responders(const struct rc_tally *t, struct rc_sweep *s, __u32 word)
{
	__u64 responders = 0, missed = 0;
	const struct rc_heard *h = &t->heard[word * 64];

	rc_opaque(s);
	for (__u32 b = 0; b < 64; b++, h++) {
		__u64 rounds = rc_aligned(h->answered, t->round - h->round);

		rc_opaque(h);
		responders |= (rounds >> s->newest & ~(__u64)h->strayed & 1) << b;
		missed |= rc_nonzero(s->window & ~rounds) << b;
	}
	s->responders.word[word] = responders | s->self.word[word];
	s->witnesses.word[word] = (responders & ~missed) | s->self.word[word];
}

/*
 * rc_miss_threshold returns the latest round such that a member that last replied or entered in it has missed n
 * accusing rounds. Each member then needs one comparison instead of a bit count.
 */
static __always_inline __u64 rc_miss_threshold(const struct rc_tally *t, __u64 accusing, __u64 n)
{
	/*
	 * fewer becomes the largest number of recent rounds that includes fewer than n accusing rounds. It is below 64, or
	 * huge if there are not n accusing rounds at all.
	 */
	__u64 fewer = rc_less(rc_popcount(accusing), n) << 62;

#pragma nounroll
	for (int bit = 5; bit >= 0; bit--)
		fewer |= rc_less(rc_popcount(accusing & rc_last_rounds(fewer | 1ULL << bit)), n) << bit;
	return t->round - fewer - rc_nonzero(n);
}

/*
 * rc_find_silent_members updates one word of the suspects and of the failed members, and returns nonzero if either
 * changed.
 */
static __always_inline __u64 rc_find_silent_members(struct rc_tally *t, struct rc_sweep *s, __u32 word)
{
	__u64 below_one = 0, below_suspect = 0, below_failed = 0, suspects, fallen, changed;
	__u64 others = t->new_members.word[word] & ~s->self.word[word];
	const struct rc_heard *h = &t->heard[word * 64];

	rc_opaque(s);
	for (__u32 b = 0; b < 64; b++, h++) {
		__u64 since = h->round, entered = h->entered;

		rc_opaque(h);
		since += (entered - since) & rc_negative_mask(since - entered);
		below_one |= rc_less(s->missed_one, since) << b;
		below_suspect |= rc_less(s->suspect, since) << b;
		below_failed |= rc_less(s->failed, since) << b;
	}
	suspects = others & ~below_suspect;
	fallen = others & ~below_failed;
	changed = (t->suspects.word[word] ^ suspects) | (t->fallen.word[word] ^ fallen);
	t->suspects.word[word] = suspects;
	t->fallen.word[word] = fallen;
	s->doubtful.word[word] = ~below_one;
	return changed;
}

/* rc_find_accused_and_stale fills in one word of s->accused and s->stale. */
static __always_inline void rc_find_accused_and_stale(const struct rc_tally *t, struct rc_sweep *s, __u32 word,
						      __u64 now)
{
	__u64 lease_cutoff = now - t->beats.lease_us * RC_NS_PER_US * 5 / 4, stale_ms = t->beats.stale_ms;
	__u64 hold_off = -rc_negative(now - t->beats.calm_until), leased = 0, stale = 0;
	const struct rc_heard *h = &t->heard[word * 64];

	rc_opaque(s);
	for (__u32 b = 0; b < 64; b++, h++) {
		__u64 echo_at = h->echo_at, answered = h->answered;

		rc_opaque(h);
		leased |= rc_negative((lease_cutoff - echo_at) & -echo_at) << b;
		stale |= rc_negative((stale_ms - h->agent_age_ms) & (answered | -answered)) << b;
	}
	s->accused.word[word] = t->fallen.word[word] & ~(leased | hold_off);
	s->stale.word[word] = t->new_members.word[word] & (stale | t->frozen.word[word]);
}

/* rc_lost_quorum returns 1 if no quorum has answered for k rounds, and 0 otherwise. */
static __always_inline __u64 rc_lost_quorum(const struct rc_tally *t, const struct rc_sweep *s)
{
	__u64 without;

	rc_opaque(s);
	without = rc_popcount(s->over & rc_last_rounds(t->round - t->quorum_at));
	return rc_nonzero(s->over) & (rc_less(without, t->beats.rounds) ^ 1);
}

/*
 * rc_daemon_away returns 1 if work has waited for the daemon for too many rounds, so that this node must give up
 * leadership. See control/rules/resign.go.
 */
static __always_inline __u64 rc_daemon_away(struct rc_tally *t, const struct rc_sweep *s, __u64 agent_at)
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
	unseen = rc_popcount(s->over & rc_last_rounds(since));
	return (rc_less(t->beats.patience, unseen) | rc_nonzero(since >> 6)) &
	       ((rc_nonzero(doubtful) ^ 1) | rc_less((t->beats.rounds + 1) / 2, unseen));
}

/* rc_suspect_at implements rules.SuspectAt. */
static __always_inline __u64 rc_suspect_at(__u64 level, __u64 rounds)
{
	rounds -= 2 * level;
	return (rounds + 1) / 2 * (rc_negative(rounds) ^ 1);
}

/* rc_earlier returns the earlier of two rounds. */
static __always_inline __u64 rc_earlier(__u64 a, __u64 b)
{
	return a + ((b - a) & rc_negative_mask(b - a));
}

/* rc_weigh_evidence updates t->quorum_at, and sets s->timely, s->witnessed and the three thresholds. */
static __always_inline void rc_weigh_evidence(struct rc_tally *t, __u32 level, struct rc_sweep *s)
{
	__u64 quorums, quorate, starting, accusing, forgotten;

	rc_opaque(s);
	quorums = rc_find_quorums(t, level, s);
	s->timely = quorums >> RC_QUORUM_OF_LAST & 1;
	quorate = rc_nonzero(s->over) & quorums >> RC_QUORUM_OF_RESPONDERS;
	t->quorum_at += (t->round - s->newest - t->quorum_at) * quorate;
	/* The members of a first view get unlimited time to start. */
	starting = rc_starting(t);
	t->quorum_at += (t->round - t->quorum_at) * starting;
	s->witnessed = (rc_nonzero(s->over) ^ 1) | (quorums >> RC_QUORUM_OF_WITNESSES & 1);
	accusing = s->over & ~rc_last_rounds(t->round - t->quorum_at) & (starting - 1);
	s->missed_one = rc_miss_threshold(t, s->over, 1);
	s->suspect = rc_miss_threshold(t, accusing, rc_suspect_at(level, t->beats.rounds));
	s->failed = rc_miss_threshold(t, accusing, t->beats.rounds);
	/* Without witnesses, a member fails only if its last reply is older than the history and a quorum is present. */
	forgotten = t->round - (s->witnessed ^ 1) * (64 + ((quorate ^ 1) << 61));
	s->failed = rc_earlier(s->failed, forgotten);
}

/*
 * rc_sweep evaluates all members, like rules.Tally.Sweep. It returns 1 if the daemon must see the result, because the
 * suspects or the failed members changed or there are no witnesses.
 */
static __always_inline __u64 rc_sweep(struct rc_tally *t, const struct rc_group *r, struct rc_sweep *s, __u64 now)
{
	__u64 changed = 0;

	s->over = rc_ended_rounds(t, now);
	s->newest = rc_lowest_bit(s->over) & 63;
	s->window = s->over & rc_last_rounds(t->round - rc_miss_threshold(t, s->over, t->beats.rounds));
#pragma nounroll
	for (int i = 0; i < RC_WORDS_OF_SLOTS; i++) {
		s->self.word[i] = (rc_nonzero((__u64)(r->slot >> 6) ^ i) ^ 1) << (r->slot & 63);
		rc_find_timely_replies(t, s, i);
		rc_find_responders(t, s, i);
	}
	rc_weigh_evidence(t, r->level, s);
#pragma nounroll
	for (int i = 0; i < RC_WORDS_OF_SLOTS; i++) {
		changed |= rc_find_silent_members(t, s, i);
		rc_find_accused_and_stale(t, s, i, now);
	}
	return rc_nonzero(changed) | (s->witnessed ^ 1);
}

#endif
