/* SPDX-License-Identifier: GPL-2.0-only OR BSD-2-Clause */
/*
 * Relays frames between two other members, for SWIM-style indirect probes. A relayed frame is unchanged, and only its
 * headers are replaced. This is the C version of control/rules/relay.go, which is the specification and explains the
 * rules.
 */
#ifndef RC_RELAY_H
#define RC_RELAY_H

#include "packet/peer.h"
#include "leader/replies/tally.h"

/* rc_relay records what this node has relayed for one requester in the current round. */
struct rc_relay {
	__u64 incarnation;         /* the incarnation of the relaying register */
	__u64 ballot;
	__u64 round;
	struct rc_bitmap asked;    /* the members to which a request was relayed */
	struct rc_bitmap answered; /* the members whose reply was relayed back */
};

RC_ARRAY(rc_relays, RC_LEVELS *RC_SLOTS, struct rc_relay, 0); /* indexed by level * 256 + the requester's slot */

/* rc_is_relay_for implements rules.Register.Passes: it reports whether the frame names this register as its relay. */
static __always_inline bool rc_is_relay_for(const struct rc_group *r, const struct rc_frame *f)
{
	__u16 via = bpf_ntohs(f->h.via), to = bpf_ntohs(f->h.to);

	return f->h.flags & RC_FLAG_RELAY && r->state == RC_STATE_MEMBER && via == r->slot && to != r->slot &&
	       bpf_be64_to_cpu(f->h.cluster) == r->cluster && bpf_ntohl(f->h.instance) == r->instance &&
	       f->h.level == r->level && bpf_ntohs(f->h.group) == r->group;
}

/* rc_requester returns the slot that sent the request, whether f is that request or its reply. */
static __always_inline __u32 rc_requester(const struct rc_frame *f)
{
	return rc_is_reply(f->h.kind) ? bpf_ntohs(f->h.to) : bpf_ntohs(f->h.from);
}

/*
 * rc_relay_frame implements rules.Register.PassOn for a frame that rc_is_relay_for has accepted. x is the requester's
 * record, or null if the requester's slot is out of range.
 */
static __always_inline void rc_relay_frame(const struct rc_group *r, struct rc_relay *x, const struct rc_frame *f,
					   struct rc_outcome *o)
{
	__u64 ballot = bpf_be64_to_cpu(f->h.ballot), round = bpf_be64_to_cpu(f->h.round);
	__u32 from = bpf_ntohs(f->h.from), to = bpf_ntohs(f->h.to);
	bool answer = rc_is_reply(f->h.kind);
	__u32 member = answer ? from : to;
	bool known = x && x->incarnation == r->incarnation;
	struct rc_bitmap *done;

	if (f->h.kind == RC_PREPARE || f->h.kind == RC_PROMISE || f->h.kind == RC_HAND_OVER) {
		o->reason = RC_BAD_KIND;
	} else if (!x || from >= RC_SLOTS || to >= RC_SLOTS || from == r->slot || from == to ||
		   !rc_has(&r->committed.members, from) || !rc_has(&r->committed.members, to)) {
		o->reason = RC_BAD_SLOT;
	} else if (ballot < r->promised || (!answer && known && ballot < x->ballot)) {
		o->reason = RC_OLD_BALLOT;
	} else if (answer && (!known || ballot != x->ballot || round != x->round || !rc_has(&x->asked, member))) {
		o->reason = RC_NOT_ASKING;
	} else if (!answer && known && ballot == x->ballot && round < x->round) {
		o->reason = RC_OLD_ROUND;
	} else {
		if (!known || ballot != x->ballot || round != x->round) {
			x->incarnation = r->incarnation;
			x->ballot = ballot;
			x->round = round;
			x->asked.word[0] = x->asked.word[1] = x->asked.word[2] = x->asked.word[3] = 0;
			x->answered = x->asked;
		}
		done = answer ? &x->answered : &x->asked;
		o->reason = RC_REPLAYED;
		if (!rc_has(done, member)) {
			rc_set(done, member);
			o->reason = RC_RELAYED;
			o->pass_on = true;
		}
	}
}

/*
 * rc_redirect addresses the final frame at offset at to its destination slot, on the rail on which it arrived. It
 * returns false if the slot's address is unknown or uses another transport. The next hop's hardware address must be
 * known, unless the caller can route (rc_transmit).
 */
static __always_inline bool rc_redirect(void *data, void *data_end, __u32 at, struct rc_frame *f, __u32 rail,
					bool can_route, __u32 *ifindex)
{
	const struct rc_peer *p = rc_find_peer(f->h.level, bpf_ntohs(f->h.to), rail);

	if (!p || p->length != at || !(can_route || rc_has_next_hop(p)) ||
	    !rc_address(data, data_end, p, rc_frame_sum(f)))
		return false;
	*ifindex = p->ifindex;
	return true;
}

#endif
