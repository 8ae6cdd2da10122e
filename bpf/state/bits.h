/* SPDX-License-Identifier: GPL-2.0-only OR BSD-2-Clause */
/*
 * Arithmetic and slot bitmaps, written so that the verifier finishes quickly. Every daemon waits for the verifier at
 * startup.
 *
 * The verifier explores every path through a program and only sometimes merges two paths, so one branch in a loop over
 * all slots can cost a million steps. These functions therefore compute results instead of branching. The verifier must
 * also see a bound on every index. The compiler omits a bound that it knows from an earlier comparison, which the
 * verifier of Linux 6.1 has forgotten by then. rc_opaque hides a value from the compiler, which prevents both new
 * branches and omitted bounds, and costs no instruction.
 *
 * The verifier of Linux 6.18 forks when a value that is -1 or 0 is ANDed with a constant, so multiply or shift a 1 or 0
 * instead. It also copies the program for most calls in it, so shorter programs load faster. For that reason, loops
 * over the words of a bitmap are not unrolled.
 *
 * The verifier of Linux 7.3 first merges all paths, and verifies the whole program again if that fails anywhere. A
 * packet access must therefore follow its own bounds check, and not rely on one that was made on only some paths.
 *
 * Linux 5.10 accepts no pointer other than the context as the argument of a global function. The loader declares such
 * functions static there, so that they are verified again for each call. Loops must not call them.
 */
#ifndef RC_BITS_H
#define RC_BITS_H

#include "state/maps.h"

#define RC_WORDS_OF_SLOTS (RC_SLOTS / 64)

/* rc_opaque makes the compiler forget everything that it knows about the value of x. */
#define rc_opaque(x) asm volatile("" : "+r"(x))

/* rc_index bounds an index where it is used. The array's length must be a power of two. */
static __always_inline __u32 rc_index(__u32 i, __u32 length)
{
	rc_opaque(i);
	return i & (length - 1);
}

/* rc_negative returns 1 if x is negative as a signed number, and 0 otherwise. */
static __always_inline __u64 rc_negative(__u64 x)
{
	rc_opaque(x);
	return x >> 63;
}

/* rc_negative_mask returns all ones if x is negative as a signed number, and 0 otherwise. */
static __always_inline __u64 rc_negative_mask(__u64 x)
{
	__u64 mask;

	rc_opaque(x);
	mask = (__s64)x >> 63;
	rc_opaque(mask);
	return mask;
}

/* rc_less returns 1 if a < b, and 0 otherwise. The two must be less than 2^63 apart. */
static __always_inline __u64 rc_less(__u64 a, __u64 b)
{
	return rc_negative(a - b);
}

/* rc_nonzero returns 1 if x is not 0, and 0 otherwise. */
static __always_inline __u64 rc_nonzero(__u64 x)
{
	__u64 minus = -x;

	rc_opaque(minus);
	return rc_negative(x | minus);
}

/* rc_below_64_mask returns all ones if n is less than 64, and 0 otherwise. */
static __always_inline __u64 rc_below_64_mask(__u64 n)
{
	return rc_negative_mask(n - 64);
}

/* rc_popcount returns the number of set bits. */
static __always_inline __u32 rc_popcount(__u64 word)
{
	word -= word >> 1 & 0x5555555555555555ULL;
	word = (word & 0x3333333333333333ULL) + (word >> 2 & 0x3333333333333333ULL);
	word = (word + (word >> 4)) & 0x0f0f0f0f0f0f0f0fULL;
	return word * 0x0101010101010101ULL >> 56;
}

/* rc_lowest_bit returns the position of the lowest set bit, or 64 if no bit is set. */
static __always_inline __u32 rc_lowest_bit(__u64 word)
{
	return rc_popcount((word & -word) - 1);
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

/*
 * rc_next_in_words implements rc_next. It is a global function, which the verifier checks once, on its own, instead of
 * once per call site and path. It takes the words of the set as numbers, because loops call it.
 */
__attribute__((noinline)) __u32 rc_next_in_words(__u64 w0, __u64 w1, __u64 w2, __u64 w3, __u32 from)
{
	const __u64 words[RC_WORDS_OF_SLOTS] = { w0, w1, w2, w3 };
	__u64 later = ~0ULL << (from & 63);

#pragma unroll
	for (__u32 word = 0; word < RC_WORDS_OF_SLOTS; word++) {
		if (word < from >> 6)
			continue;
		if (words[word] & later)
			return word * 64 + rc_lowest_bit(words[word] & later);
		later = ~0ULL;
	}
	return RC_SLOTS;
}

/* rc_next returns the first slot in the set that is at least from, or RC_SLOTS if there is none. */
static __always_inline __u32 rc_next(const struct rc_bitmap *set, __u32 from)
{
	return rc_next_in_words(set->word[0], set->word[1], set->word[2], set->word[3], from);
}

#endif
