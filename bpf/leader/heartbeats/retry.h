/* SPDX-License-Identifier: GPL-2.0-only OR BSD-2-Clause */
/*
 * Resends the current heartbeat to members that missed a round, both directly and through other members (SWIM-style
 * indirect probes). This is the C version of control/rules/retry.go, which is the specification and explains the
 * limits.
 */
#ifndef RC_RETRY_H
#define RC_RETRY_H

#include "leader/heartbeats/fanout.h"

#define RC_RETRY_HELPERS 3
#define RC_RETRY_ALL_HELPERS_MAX 8
#define RC_RETRY_MAX_MEMBERS 32

/*
 * rc_choose selects up to limit slots of the set, and rotates the selection from round to round. It is a global
 * function, so that the verifier checks it only once.
 */
__attribute__((noinline)) int rc_choose(const struct rc_bitmap *set, __u64 round, __u32 limit, struct rc_bitmap *chosen)
{
	/* rank is the next slot's position relative to the start of the selection, and is negative before the start. */
	__u64 all = 0, rank;

	if (!set || !chosen)
		return 0;
	for (__u32 word = 0; word < RC_WORDS_OF_SLOTS; word++)
		all += rc_popcount(set->word[word]);
	rank = all > limit ? -(round * limit % all) : 0;
	for (__u32 word = 0; word < RC_WORDS_OF_SLOTS; word++) {
		__u64 in = set->word[word], out = 0;

		for (__u32 b = 0; b < 64; b++) {
			__u64 after = rank + (all & rc_negative_mask(rank));

			out |= (rc_less(after, limit) & in >> b) << b;
			rank += in >> b & 1;
		}
		chosen->word[word] = out;
	}
	return 0;
}

/*
 * rc_retry_slot resends the heartbeat to one slot (at = level * 256 + slot), directly and through each of this round's
 * helpers.
 */
__attribute__((noinline)) int rc_retry_slot(struct __sk_buff *skb, __u32 at)
{
	const struct rc_scratch *scratch = rc_room_at(0);
	struct rc_pace *pace = rc_pace_at(0);

	if (!scratch || !pace)
		return 0;
	rc_send_to(skb, at, RC_TO_ALL, true);
	rc_count(&pace->retries);
	for (__u32 n = 0, via = rc_next(&scratch->helpers, 0); n < RC_RETRY_HELPERS && via < RC_SLOTS; n++) {
		rc_send_to(skb, at, via, true);
		rc_count(&pace->retries);
		via = rc_next(&scratch->helpers, via + 1);
	}
	return 0;
}

/* rc_retry implements rules.Tally.Retries for the heartbeat in the packet. */
__attribute__((noinline)) int rc_retry(struct __sk_buff *skb, __u32 level)
{
	const struct rc_tally *t = rc_tally_at(level);
	struct rc_scratch *scratch = rc_room_at(0);
	__u64 all = 0;

	if (!t || !scratch)
		return 0;
	for (int i = 0; i < RC_WORDS_OF_SLOTS; i++)
		all += rc_popcount(t->doubtful.word[i]);
	if (!all)
		return 0;
	rc_choose(&t->helpers, t->round, all > RC_RETRY_ALL_HELPERS_MAX ? 1 : RC_RETRY_HELPERS, &scratch->helpers);
	rc_choose(&t->doubtful, t->round, RC_RETRY_MAX_MEMBERS, &scratch->doubtful);
	for (__u32 n = 0, slot = rc_next(&scratch->doubtful, 0); n < RC_RETRY_MAX_MEMBERS && slot < RC_SLOTS; n++) {
		rc_retry_slot(skb, level * RC_SLOTS + slot);
		slot = rc_next(&scratch->doubtful, slot + 1);
	}
	return 0;
}

#endif
