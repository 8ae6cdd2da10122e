/* SPDX-License-Identifier: GPL-2.0-only OR BSD-2-Clause */
/*
 * Asks those in doubt again: the twin of control/rules/retry.go, which is the specification and says
 * why. The beat that has just been sent leaves once more for each of them, directly and through
 * others.
 */
#ifndef RC_RETRY_H
#define RC_RETRY_H

#include "leader/heartbeats/fanout.h"

#define RC_RETRY_HELPERS 3
#define RC_RETRY_WHOLE 8
#define RC_RETRY_MOST 32

/* rules.turn. A global function: the verifier walks through it once. */
__attribute__((noinline)) int rc_choose(const struct rc_bitmap *set, __u64 round, __u32 most, struct rc_bitmap *chosen)
{
	__u64 all = 0, rank; /* of the next slot, counted from where the turn begins; below zero: before that */

	if (!set || !chosen)
		return 0;
	for (__u32 word = 0; word < RC_WORDS_OF_SLOTS; word++)
		all += rc_count(set->word[word]);
	rank = all > most ? -(round * most % all) : 0;
	for (__u32 word = 0; word < RC_WORDS_OF_SLOTS; word++) {
		__u64 in = set->word[word], out = 0;

		for (__u32 b = 0; b < 64; b++) {
			__u64 after = rank + (all & rc_negative_mask(rank));

			out |= (rc_less(after, most) & in >> b) << b;
			rank += in >> b & 1;
		}
		chosen->word[word] = out;
	}
	return 0;
}

/* Asks one slot (level * 256 + slot) again, directly and through all who help in this round. A global function. */
__attribute__((noinline)) int rc_ask_again(struct __sk_buff *skb, __u32 at)
{
	const struct rc_room *room = rc_room_at(0);
	struct rc_pace *pace = rc_pace_at(0);

	if (!room || !pace)
		return 0;
	rc_send_to(skb, at, RC_TO_ALL, true);
	pace->retries++;
	for (__u32 n = 0, via = rc_next(&room->helpers, 0); n < RC_RETRY_HELPERS && via < RC_SLOTS; n++) {
		rc_send_to(skb, at, via, true);
		pace->retries++;
		via = rc_next(&room->helpers, via + 1);
	}
	return 0;
}

/* rules.Tally.Retries, of the beat of a level in the packet. */
__attribute__((noinline)) int rc_retry(struct __sk_buff *skb, __u32 level)
{
	const struct rc_tally *t = rc_tally_at(level);
	struct rc_room *room = rc_room_at(0);
	__u64 all = 0;

	if (!t || !room)
		return 0;
	for (int i = 0; i < RC_WORDS_OF_SLOTS; i++)
		all += rc_count(t->doubtful.word[i]);
	if (!all)
		return 0;
	rc_choose(&t->helpers, t->round, all > RC_RETRY_WHOLE ? 1 : RC_RETRY_HELPERS, &room->helpers);
	rc_choose(&t->doubtful, t->round, RC_RETRY_MOST, &room->doubtful);
	for (__u32 n = 0, slot = rc_next(&room->doubtful, 0); n < RC_RETRY_MOST && slot < RC_SLOTS; n++) {
		rc_ask_again(skb, level * RC_SLOTS + slot);
		slot = rc_next(&room->doubtful, slot + 1);
	}
	return 0;
}

#endif
