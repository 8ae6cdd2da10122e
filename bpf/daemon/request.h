/* SPDX-License-Identifier: GPL-2.0-only OR BSD-2-Clause */
/*
 * Executes the operations that only a candidate or a leader needs, because they produce a request on which this node
 * votes itself. daemon/operation.h defines them.
 */
#ifndef RC_REQUEST_H
#define RC_REQUEST_H

#include "daemon/operation.h"
#include "leader/replies/local_vote.h"

/* rc_deliver implements rules.Deliver. It returns false if the register or the key does not exist. */
static __always_inline bool rc_deliver(struct rc_op_header *header, struct rc_frame *f, struct rc_frame *scratch)
{
	struct rc_round_result out = {};
	const struct rc_key *key = rc_find_key(f);

	if (!key || header->level >= RC_LEVELS)
		return false;
	f->h.sent = bpf_cpu_to_be64(rc_now());
	if (!rc_deliver_locally(header->level * 2 + (header->seat & 1), f, scratch, &out))
		return false;
	rc_sign(f, key);
	header->reason = out.reason;
	header->wake = out.wake;
	return true;
}

/* rc_op_beat executes RC_OP_BEAT. It returns false if the level or the heartbeat's signing key does not exist. */
static __always_inline bool rc_op_beat(struct rc_op_header *header, struct rc_frame *f, struct rc_frame *scratch)
{
	struct rc_round_result out = {};
	const struct rc_key *key;

	if (header->level >= RC_LEVELS)
		return false;
	header->reason = RC_NONE;
	header->sent = rc_make_beat(header->level * 2 + (header->seat & 1), f, scratch, &out);
	header->wake = out.wake;
	if (!header->sent)
		return true;
	header->to = out.to;
	key = rc_find_key(f);
	if (!key)
		return false;
	rc_sign(f, key);
	return true;
}

/* rc_execute_request runs the RC_OP_DELIVER or RC_OP_BEAT in the packet, and reports whether it succeeded. */
static __always_inline bool rc_execute_request(void *data, void *data_end)
{
	struct rc_op_header *header = data;
	struct rc_frame *f = (void *)(header + 1);

	if ((void *)(f + 2) > data_end)
		return false;
	if (header->op == RC_OP_DELIVER)
		return rc_deliver(header, f, f + 1);
	return header->op == RC_OP_BEAT && rc_op_beat(header, f, f + 1);
}

#endif
