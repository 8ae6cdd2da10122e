/* SPDX-License-Identifier: GPL-2.0-only OR BSD-2-Clause */
/*
 * This host's own registers answer its requests first, and their replies count like those of any other member. This is
 * the C version of rules.Deliver.
 */
#ifndef RC_LOCAL_VOTE_H
#define RC_LOCAL_VOTE_H

#include "packet/serve.h"

/* rc_count_local_reply counts the reply of this node's own register, if there is one, as if it had been received. */
static __always_inline void rc_count_local_reply(struct rc_level_state *ls, const struct rc_frame *f, __u64 now,
						 struct rc_outcome *o)
{
	struct rc_outcome vote = { .reply = false, .reason = RC_NONE, .wake = 0 };

	if (!o->reply)
		return;
	if (ls->member)
		rc_step_version(&ls->member->version);
	rc_tally_receive(ls->tally, ls->member, f, now, RC_NO_RAIL, &vote);
	if (ls->member)
		rc_step_version(&ls->member->version);
	o->wake |= vote.wake;
}

/*
 * rc_deliver_locally passes a frame to the register at index (level * 2 + seat), and counts the reply in that level's
 * tally. It builds the reply in scratch, so f is unchanged. It returns false if the register does not exist. It is a
 * global function, so that the verifier checks it only once.
 */
__attribute__((noinline)) int rc_deliver_locally(__u32 index, struct rc_frame *f, struct rc_frame *scratch,
						 struct rc_outcome *o)
{
	struct rc_level_state ls;
	struct rc_group *r;
	__u64 now = rc_now();

	if (!f || !scratch || !o)
		return false;
	r = rc_group_at(index);
	if (!r || !rc_look_up(index / 2, index & 1, r->slot, &ls))
		return false;
#pragma unroll
	for (int i = 0; i < RC_WORDS; i++)
		((__u64 *)scratch)[i] = ((__u64 *)f)[i];

	bpf_spin_lock(&ls.lock->lock);
	rc_step_version(&ls.group->version);
	rc_step_version(&ls.tally->version);
	if (rc_is_for_register(ls.group, scratch, o))
		rc_register_receive(ls.group, scratch, now, RC_NO_RAIL, o);
	rc_count_local_reply(&ls, scratch, now, o);
	rc_step_version(&ls.tally->version);
	rc_step_version(&ls.group->version);
	bpf_spin_unlock(&ls.lock->lock);
	return true;
}

#endif
