/* SPDX-License-Identifier: GPL-2.0-only OR BSD-2-Clause */
/*
 * Primitives that all rules share: the current time, the outcome of a frame, the sequence lock for readers that use
 * mmap, bitmap conversion and quorum arithmetic.
 */
#ifndef RC_PRIMITIVES_H
#define RC_PRIMITIVES_H

#include "state/bits.h"

/*
 * Tests set rc_test_clock and then write the time to rc_clock. In production the verifier removes that branch as dead
 * code, so the lookup is inline and does not use RC_LOOKUP.
 */
const volatile bool rc_test_clock = false;

static __always_inline __u64 rc_now(void)
{
	if (rc_test_clock) {
		__u32 first = 0;
		__u64 *clock = bpf_map_lookup_elem(&rc_clock, &first);

		return clock ? *clock : 0;
	}
	return bpf_ktime_get_boot_ns();
}

/* rules.Outcome */
struct rc_outcome {
	bool reply;
	bool pass_on;
	enum rc_reason reason;
	__u32 wake;
};

/*
 * rc_add_with_barrier is an atomic addition that is also a full memory barrier. Only an atomic that returns the old
 * value is a barrier on every architecture, so the asm statement keeps that value in use. On x86-64 every atomic
 * is a barrier, and the loader removes the request for the old value if the kernel does not know it.
 */
static __always_inline void rc_add_with_barrier(__u32 *word, __u32 n)
{
	__u32 old;

	rc_opaque(n); /* Otherwise the compiler turns an addition of 0 into an atomic OR, which Linux 5.10 lacks. */
	old = __sync_fetch_and_add(word, n);
	asm volatile("" : : "r"(old) : "memory");
}

/* rc_step_version must be called before the first store and after the last store under the lock. */
static __always_inline void rc_step_version(__u32 *version)
{
	rc_add_with_barrier(version, 1);
}

/*
 * rc_version_for returns the sequence lock for a write to a register. A write is major if it may change the state, the
 * incarnation, the instance, the committed view or the epoch. major must be 1 or 0.
 *
 * Readers of the mapped view know only version, and some call their view invalid if it is odd for a few microseconds.
 * All other writes therefore take the minor version. Those readers need no lock for the times of the leases, because
 * each is meaningful on its own. A reader that copies the whole register checks both locks (plane.ReadRegister).
 */
static __always_inline __u32 *rc_version_for(struct rc_group *r, __u64 major)
{
	__u64 minor = major ^ 1;

	rc_opaque(minor);
	return (void *)r + (minor & 1) * __builtin_offsetof(struct rc_group, zero[1]);
}

/* rc_read_bitmap converts a bitmap from wire format. It copies words, because a byte loop is expensive to verify. */
static __always_inline void rc_read_bitmap(struct rc_bitmap *to, const __be64 from[4])
{
#pragma unroll
	for (int i = 0; i < 4; i++)
		to->word[i] = bpf_be64_to_cpu(from[i]);
}

static __always_inline void rc_write_bitmap(__be64 to[4], const struct rc_bitmap *from)
{
#pragma unroll
	for (int i = 0; i < 4; i++)
		to[i] = bpf_cpu_to_be64(from->word[i]);
}

/*
 * rc_wire_has tests a slot in a bitmap in wire format. It uses a switch because packets must be read at constant
 * offsets.
 */
static __always_inline bool rc_wire_has(const __be64 set[4], __u32 slot)
{
	__be64 word;

	switch (slot >> 6) {
	case 0:
		word = set[0];
		break;
	case 1:
		word = set[1];
		break;
	case 2:
		word = set[2];
		break;
	case 3:
		word = set[3];
		break;
	default:
		return false;
	}
	return bpf_be64_to_cpu(word) >> (slot & 63) & 1;
}

/*
 * rc_voters returns the voting slots in one word of a bitmap: all slots at level 0, and only the seats above it. See
 * rules.Voters.
 */
static __always_inline __u64 rc_voters(__u32 level, int word)
{
	__u64 all = rc_nonzero(level) - 1;

	return word < RC_FIRST_SEAT / 64 ? all : all | ~0ULL << (RC_FIRST_SEAT & 63);
}

/*
 * rc_has_quorum implements rules.Decides. It returns 1 if have contains more than half of the voting members, or
 * exactly half including the lowest one.
 */
static __always_inline __u64 rc_has_quorum(__u32 level, const struct rc_bitmap *have, const struct rc_bitmap *members)
{
	__u64 votes = 0, voters = 0, any = 0;
	__u64 first = 0; /* 1 if the lowest voter is in have */

#pragma nounroll
	for (int i = 0; i < RC_WORDS_OF_SLOTS; i++) {
		__u64 word = members->word[i] & rc_voters(level, i);

		first |= (any ^ 1) & rc_nonzero(have->word[i] & word & -word);
		any |= rc_nonzero(word);
		votes += 2 * rc_popcount(have->word[i] & word);
		voters += rc_popcount(word);
	}
	return rc_less(voters, votes) | ((rc_nonzero(voters ^ votes) ^ 1) & first);
}

/* rc_first_on_rail returns 1, and records the round, if this is the first direct frame of its round on this rail. */
static __always_inline __u64 rc_first_on_rail(__u64 rails[RC_RAILS], const struct rc_frame *f, __u32 rail)
{
	__u64 *by = &rails[rc_index(rail, RC_RAILS)], round = bpf_be64_to_cpu(f->h.round), is_new;

	if (rail == RC_NO_RAIL)
		return 0;
	is_new = rc_less(*by, round) & (rc_nonzero(f->h.flags & RC_FLAG_RELAY) ^ 1);
	*by = (round & -is_new) | (*by & ~-is_new);
	return is_new;
}

#endif
