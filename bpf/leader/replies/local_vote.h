/* SPDX-License-Identifier: GPL-2.0-only OR BSD-2-Clause */
/*
 * This host's own registers answer its requests first, and their replies count like those of any other member. This is
 * the C version of rules.Deliver.
 */
#ifndef RC_LOCAL_VOTE_H
#define RC_LOCAL_VOTE_H

#include "leader/heartbeats/round.h"

/* rc_count_local_reply counts the reply of this node's own register, if there is one, as if it had been received. */
static __always_inline void rc_count_local_reply(struct rc_level_state *ls, const struct rc_frame *f, __u64 now,
						 struct rc_outcome *o)
{
	struct rc_outcome vote = { .reply = false, .reason = RC_NONE, .wake = 0 };

	if (!o->reply || ls->group->slot >= RC_SLOTS)
		return;
	rc_step_version(&ls->member->version);
	rc_tally_receive(ls->tally, ls->member, f, now, RC_NO_RAIL, &vote);
	rc_step_version(&ls->member->version);
	o->wake |= vote.wake;
}

/* rc_cast_own_vote passes a request to the local register, and counts the reply, which it builds in scratch. */
static __always_inline void rc_cast_own_vote(struct rc_level_state *ls, const struct rc_frame *f,
					     struct rc_frame *scratch, __u64 now, struct rc_round_result *out)
{
	struct rc_outcome o = { .reply = false, .reason = RC_NONE, .wake = 0 };
	__u32 *version = rc_version_for(ls->group, rc_is_major(ls->group, f));

#pragma unroll
	for (int i = 0; i < RC_WORDS; i++)
		((__u64 *)scratch)[i] = ((const __u64 *)f)[i];
	rc_step_version(version);
	if (rc_is_for_register(ls->group, scratch, &o))
		rc_register_receive(ls->group, scratch, now, RC_NO_RAIL, &o);
	rc_count_local_reply(ls, scratch, now, &o);
	rc_step_version(version); /* An earlier release of the lock costs the verifier of Linux 5.10 many more steps. */
	out->wake |= o.wake;
	out->reason = o.reason;
}

/*
 * rc_own_request implements rc_make_beat if build is true, and rc_deliver_locally otherwise. Both are one global
 * function, so that the verifier checks the rules of the register and of the tally only once.
 */
__attribute__((noinline)) int rc_own_request(__u32 index, bool build, struct rc_frame *f, struct rc_frame *scratch,
					     struct rc_round_result *out)
{
	__u32 above = (index & ~1U) + 2; /* the register of this group's leader at the level above */
	const struct rc_group *r, *upper;
	struct rc_level_state ls;
	__u64 now = rc_now();
	bool has_request;

	if (!f || !scratch || !out)
		return false;
	out->wake = 0;
	r = rc_group_at(index);
	if (!r || !rc_look_up(index / 2, index & 1, r->slot & (RC_SLOTS - 1), &ls) || !ls.member)
		return false;
	upper = rc_group_at(above);
	if (!upper) /* There is no level above. rc_write_beat detects this from the level number. */
		upper = r;
	now = rc_lock_level(&ls, now);
	rc_step_version(&ls.tally->version);
	has_request = !build || rc_build_beat(&ls, upper, f, scratch, now, out);
	if (has_request)
		rc_cast_own_vote(&ls, f, scratch, now, out);
	rc_step_version(&ls.tally->version);
	bpf_spin_unlock(&ls.lock->lock);
	return has_request;
}

/*
 * rc_deliver_locally passes a frame to the register at index (level * 2 + seat), and counts the reply in that level's
 * tally. It changes neither f nor out->to. It returns false if the register does not exist.
 */
static __always_inline bool rc_deliver_locally(__u32 index, struct rc_frame *f, struct rc_frame *scratch,
					       struct rc_round_result *out)
{
	return rc_own_request(index, false, f, scratch, out);
}

/*
 * rc_make_beat builds the next heartbeat of a register (index = level * 2 + seat) in f, unsigned, and casts the
 * leader's own vote. It returns false if no heartbeat is due or requested, or if heartbeats have stopped. out->wake may
 * be set in either case.
 */
static __always_inline bool rc_make_beat(__u32 index, struct rc_frame *f, struct rc_frame *scratch,
					 struct rc_round_result *out)
{
	return rc_own_request(index, true, f, scratch, out);
}

#endif
