/* SPDX-License-Identifier: GPL-2.0-only OR BSD-2-Clause */
/*
 * Pings test the network path between two hosts. This file is the C version of control/rules/ping.go, which is the
 * specification. No function here reads or writes a register or a tally.
 */
#ifndef RC_PING_H
#define RC_PING_H

#include "packet/wire.h"

/* rules.Frame.IsPing and IsPingReply: kind is RC_PROBE for the former and RC_ANSWER for the latter. */
static __always_inline bool rc_is_ping(const struct rc_frame *f, enum rc_kind kind)
{
	return f->h.kind == kind && f->h.flags == RC_FLAG_PING && f->h.instance == 0;
}

/* wire.CutPadding: rc_may_be_padded reports whether padding may extend the frame to length bytes. */
static __always_inline bool rc_may_be_padded(const struct rc_frame *f, __u32 length)
{
	return length > RC_FRAME_LEN && length <= RC_PADDED_LEN_MAX && (rc_is_ping(f, RC_PROBE) || rc_is_ping(f, RC_ANSWER));
}

/* rules.Frame.AnswerPing */
static __always_inline void rc_answer_ping(struct rc_frame *f, __u16 health)
{
	f->h.kind = RC_ANSWER;
	f->h.zero = 0;
	f->h.zero2 = 0;
	__builtin_memset(&f->reply, 0, sizeof(f->reply));
	f->reply.health = bpf_htons(health);
}

#endif
