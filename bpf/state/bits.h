/* SPDX-License-Identifier: GPL-2.0-only OR BSD-2-Clause */
/*
 * Numbers and sets of slots, as the verifier wants them, which every daemon waits for when it starts.
 *
 * It walks every path through a program, and joins two paths only sometimes: a branch in a loop over all slots may
 * cost it a million steps. So results are computed, not chosen. It also has to see the bound of every index, which
 * the compiler leaves out where it knows it already, from a comparison that the verifier of Linux 6.1 has forgotten
 * by then. rc_opaque hides a value from the compiler, so that neither happens, and costs no instruction.
 *
 * That of Linux 6.18 goes both ways where a number that is -1 or 0 is ANDed with a constant: multiply, or shift, a 1
 * or 0 instead. And it copies a program for most calls in it, so that one is also loaded sooner for being short:
 * loops over the words of a set stay loops.
 */
#ifndef RC_BITS_H
#define RC_BITS_H

#include "state/maps.h"

#define RC_WORDS_OF_SLOTS (RC_SLOTS / 64)

/* The compiler knows nothing of the value any more. */
#define rc_opaque(x) asm volatile("" : "+r"(x))


/* An index of an array whose length is a power of two, bounded where it is used. */
static __always_inline __u32 rc_index(__u32 i, __u32 length)
{
	rc_opaque(i);
	return i & (length - 1);
}

/* 1 for a number below zero, else 0. */
static __always_inline __u64 rc_negative(__u64 x)
{
	rc_opaque(x);
	return x >> 63;
}

/* All ones for a number below zero, else zero. */
static __always_inline __u64 rc_negative_mask(__u64 x)
{
	__u64 mask;

	rc_opaque(x);
	mask = (__s64)x >> 63;
	rc_opaque(mask);
	return mask;
}

/* 1 when a < b, which are less than 2^63 apart, else 0. */
static __always_inline __u64 rc_less(__u64 a, __u64 b)
{
	return rc_negative(a - b);
}

/* 1 unless x is 0. */
static __always_inline __u64 rc_nonzero(__u64 x)
{
	__u64 minus = -x;

	rc_opaque(minus);
	return rc_negative(x | minus);
}

/* All ones for a number below 64, else zero. */
static __always_inline __u64 rc_within(__u64 n)
{
	return rc_negative_mask(n - 64);
}

/* How many bits of a word are set. */
static __always_inline __u32 rc_count(__u64 word)
{
	word -= word >> 1 & 0x5555555555555555ULL;
	word = (word & 0x3333333333333333ULL) + (word >> 2 & 0x3333333333333333ULL);
	word = (word + (word >> 4)) & 0x0f0f0f0f0f0f0f0fULL;
	return word * 0x0101010101010101ULL >> 56;
}

/* The number of the lowest bit that is set; 64: none is. */
static __always_inline __u32 rc_lowest(__u64 word)
{
	return rc_count((word & -word) - 1);
}

static __always_inline bool rc_has(const struct rc_bitmap *set, __u32 slot)
{
	return slot < RC_SLOTS && set->word[rc_index(slot >> 6, RC_WORDS_OF_SLOTS)] >> (slot & 63) & 1;
}

static __always_inline void rc_set(struct rc_bitmap *set, __u32 slot)
{
	set->word[rc_index(slot >> 6, RC_WORDS_OF_SLOTS)] |= 1ULL << (slot & 63);
}

static __always_inline void rc_clear(struct rc_bitmap *set, __u32 slot)
{
	set->word[rc_index(slot >> 6, RC_WORDS_OF_SLOTS)] &= ~(1ULL << (slot & 63));
}

/* The first slot of a set from one on; RC_SLOTS: none. A global function, which the verifier walks through once. */
__attribute__((noinline)) __u32 rc_next(const struct rc_bitmap *set, __u32 from)
{
	__u64 later = ~0ULL << (from & 63);

	if (!set)
		return RC_SLOTS;
	for (__u32 word = from >> 6; word < RC_WORDS_OF_SLOTS; word++) {
		__u64 left = set->word[rc_index(word, RC_WORDS_OF_SLOTS)] & later;

		if (left)
			return word * 64 + rc_lowest(left);
		later = ~0ULL;
	}
	return RC_SLOTS;
}

#endif
