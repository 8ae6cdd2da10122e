/* SPDX-License-Identifier: GPL-2.0-only OR BSD-2-Clause */
/* Handles one tick of the clock: sends the heartbeats that are due at every level that this node leads. */
#ifndef RC_TICK_H
#define RC_TICK_H

#include "leader/replies/local_vote.h"
#include "leader/heartbeats/retry.h"

/* The wake reasons that concern the register that received a request. All other reasons concern the tally. */
#define RC_WAKES_OF_REGISTER                                                                              \
	(RC_WAKE_COMMITTED | RC_WAKE_REMOVED | RC_WAKE_ROSTER | RC_WAKE_SILENT | RC_WAKE_HAND_OVER | RC_WAKE_INSTANCE | \
	 RC_WAKE_AWAY | RC_WAKE_NEWS)

#define RC_SEATS (~0ULL << (RC_FIRST_SEAT & 63)) /* the seats, within the last word of a bitmap */

/* rc_wake_for_round wakes the daemon with the result of a round for a register (place = level * 2 + seat). */
static __attribute__((noinline)) void rc_wake_for_round(__u32 place, __u32 wake)
{
	struct rc_event event = { .wake = wake, .place = place, .at = rc_now() };
	__u32 level = place / 2;
	const struct rc_tally *t = rc_tally_at(level);

	if (t) {
		event.ballot = t->ballot;
		event.seq = t->seq;
	}
	rc_wake_daemon(&event);
}

/*
 * rc_deliver_to_own_leader_slot applies above level 0, where this node may have a second register as the leader of a
 * lower group. That register gets the heartbeat first, and its slot is removed from the recipients.
 */
static __always_inline void rc_deliver_to_own_leader_slot(__u32 level, struct rc_frame *f, struct rc_scratch *scratch)
{
	__u32 place = level * 2, earlier = scratch->out.wake, wake;
	const struct rc_group *r = rc_group_at(place);

	if (!r || r->state == RC_STATE_VACANT || r->group != bpf_ntohs(f->h.group) || !rc_has(&scratch->out.to, r->slot))
		return;
	rc_clear(&scratch->out.to, r->slot);
	rc_deliver_locally(place, f, &scratch->frame, &scratch->out);
	wake = scratch->out.wake;
	scratch->out.wake = earlier | (wake & ~RC_WAKES_OF_REGISTER);
	if (wake & RC_WAKES_OF_REGISTER)
		rc_wake_for_round(place, wake & RC_WAKES_OF_REGISTER);
}

/*
 * rc_send_beat signs and sends the heartbeat in the packet. Above level 0, a frame that is addressed to all members
 * goes to the registers of group leaders, so each seat gets a separate frame.
 */
__attribute__((noinline)) int rc_send_beat(struct __sk_buff *skb, __u32 level)
{
	struct rc_scratch *scratch = rc_room_at(0);
	struct rc_frame *f = rc_last_frame(skb);
	const struct rc_key *key;
	__u64 seats = 0;

	if (!scratch || !f)
		return 0;
	rc_clear(&scratch->out.to, bpf_ntohs(f->h.from)); /* The local register has already answered in rc_make_beat. */
	if (level) {
		rc_deliver_to_own_leader_slot(level, f, scratch);
		seats = scratch->out.to.word[RC_WORDS_OF_SLOTS - 1] & RC_SEATS;
		scratch->out.to.word[RC_WORDS_OF_SLOTS - 1] &= ~RC_SEATS;
	}
	key = rc_find_key(f);
	if (!key)
		return 0;
	rc_sign(f, key);
	rc_fan_out_all_rails(skb, level, f);
	for (__u32 slot = RC_FIRST_SEAT; slot < RC_SLOTS; slot++)
		if (seats >> (slot & 63) & 1)
			rc_send_to(skb, level * RC_SLOTS + slot, RC_TO_ALL, false);
	rc_retry(skb, level);
	return 0;
}

/* rc_resize_packet sets the packet's length to that of a heartbeat of the given level, including its headers. */
static __always_inline bool rc_resize_packet(struct __sk_buff *skb, const struct rc_pace *pace, __u32 level)
{
	__u32 length = pace->headers[level ? 1 : 0] + RC_FRAME_LEN;

	return skb->len == length || !bpf_skb_change_tail(skb, length, 0);
}

/* rc_leads reports whether this node sends heartbeats at a level. */
static __always_inline bool rc_leads(__u32 level)
{
	const struct rc_tally *t = rc_tally_at(level);

	return t && t->beating;
}

/* rc_voter implements rules.SeatAt: it returns the index of the register that votes at a level. */
static __always_inline __u32 rc_voter(__u32 level)
{
	return level * 2 + (level > 0);
}

/*
 * rc_send_due turns the packet into a level's heartbeat and sends it, if one is due. It returns false if this node does
 * not lead that level. It is a global function, so that the verifier checks it once for all levels.
 */
__attribute__((noinline)) int rc_send_due(struct __sk_buff *skb, __u32 level)
{
	struct rc_scratch *scratch = rc_room_at(0);
	struct rc_pace *pace = rc_pace_at(0);
	struct rc_frame *f;

	if (!scratch || !pace || !rc_leads(level) || !rc_resize_packet(skb, pace, level))
		return false;
	f = rc_last_frame(skb);
	if (!f)
		return false;
	if (rc_make_beat(rc_voter(level), f, &scratch->frame, &scratch->out)) {
		rc_count(&pace->beats[rc_index(level, RC_LEVELS)]);
		rc_send_beat(skb, level);
	}
	if (scratch->out.wake)
		rc_wake_for_round(rc_voter(level), scratch->out.wake);
	return true;
}

/* rc_send_all_due calls rc_send_due for every level. It returns false if this node leads no level. */
static __always_inline bool rc_send_all_due(struct __sk_buff *skb, const struct rc_pace *pace)
{
	bool leads = false;

	for (__u32 level = 0; level < RC_LEVELS; level++)
		leads |= rc_send_due(skb, level);
	/* Restore the original length, because the token bucket measures time in bytes. */
	return leads && rc_resize_packet(skb, pace, RC_LEVELS);
}

#endif
