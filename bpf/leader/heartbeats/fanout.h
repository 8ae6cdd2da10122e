/* SPDX-License-Identifier: GPL-2.0-only OR BSD-2-Clause */
/*
 * Sends a leader's heartbeats from inside the kernel. If rc_peer has a header for the leader's own slot, that header
 * addresses the whole group (Ethernet multicast) and one frame is enough. Otherwise each slot gets its own copy.
 *
 * A copy normally uses the header in rc_peer. It goes through the kernel's routing instead if the header lacks the next
 * hop's address, if the next hop is a gateway, or if it is a direct retry.
 */
#ifndef RC_FANOUT_H
#define RC_FANOUT_H

#include "clock/pace.h"
#include "packet/peer.h"
#include "leader/heartbeats/round.h"
#include "packet/siphash.h"

/* rc_scratch holds the data of one tick that does not fit on the BPF stack. */
struct rc_scratch {
	struct rc_frame frame;
	struct rc_round_result out;
	struct rc_bitmap doubtful; /* the members that get a retry in this round */
	struct rc_bitmap helpers;  /* the members that relay those retries */
};

struct {
	__uint(type, BPF_MAP_TYPE_PERCPU_ARRAY);
	__uint(max_entries, 1);
	__type(key, __u32);
	__type(value, struct rc_scratch);
} rc_room SEC(".maps");
RC_LOOKUP(rc_room, struct rc_scratch)

/*
 * rc_send_routed sends a copy of the packet through the kernel's routing and neighbor code, which fills in the hardware
 * addresses. No helper can both clone and route a packet, so the copy is marked and sent to the tick device, where
 * rc_route completes the job.
 */
static __always_inline bool rc_send_routed(struct __sk_buff *skb, __u32 index, struct rc_pace *pace)
{
	long failed;

	rc_set_mark(skb, RC_ROUTE_MARK + index);
	failed = bpf_clone_redirect(skb, pace->tick, BPF_F_INGRESS);
	rc_count(&pace->routed);
	return !failed;
}

/*
 * rc_send_to_peer sends a copy of the packet. It returns false if the peer has no usable header or the device rejects
 * the packet.
 */
static __always_inline bool rc_send_to_peer(struct __sk_buff *skb, const struct rc_peer *peer, __u32 index, __u32 sum,
					    bool retry, struct rc_pace *pace)
{
	if (peer->length != skb->len - RC_FRAME_LEN)
		return false;
	if (!rc_address((void *)(long)skb->data, (void *)(long)skb->data_end, peer, sum))
		return false;
	if (peer->transport != RC_ETHER && (retry || !rc_has_next_hop(peer) || rc_via_gateway(peer)))
		return rc_send_routed(skb, index, pace);
	return bpf_clone_redirect(skb, peer->ifindex, 0) == 0;
}

/* rc_has_rail reports whether this host has a rail. Any rail may be absent, including the first. */
static __always_inline bool rc_has_rail(__u32 rail)
{
	const struct rc_host *host = rc_find_host(rail);

	return host && host->transports;
}

/*
 * rc_send sends a copy of the packet to one slot (at = level * 256 + slot) on one rail, and counts a failure in
 * pace->unsent. If retry is true, the copy goes through the kernel's routing where possible. It does nothing if this
 * host lacks the rail.
 *
 * This function and the other noinline functions below are global, so that the verifier checks each only once.
 */
__attribute__((noinline)) int rc_send(struct __sk_buff *skb, __u32 at, __u32 rail, __u32 sum, bool retry)
{
	const struct rc_peer *peer = rc_find_peer(at / RC_SLOTS, at % RC_SLOTS, rail);
	struct rc_pace *pace = rc_pace_at(0);

	if (!pace || !rc_has_rail(rail))
		return 0;
	if (!peer || !rc_send_to_peer(skb, peer, at * RC_RAILS + rail, sum, retry, pace))
		rc_count(&pace->unsent);
	return 0;
}

/* rc_next_recipient is like rc_next for the current round's recipients, but continues at slot 0 after the last slot. */
__attribute__((noinline)) __u32 rc_next_recipient(__u32 from)
{
	const struct rc_scratch *scratch = rc_room_at(0);
	__u32 slot;

	if (!scratch)
		return RC_SLOTS;
	slot = rc_next(&scratch->out.to, from);
	return slot < RC_SLOTS ? slot : rc_next(&scratch->out.to, 0);
}

/*
 * rc_fan_out sends the frame in the packet on one rail to every recipient of the level's current round. sum is the
 * frame's checksum.
 *
 * Each round starts at a different quarter of the slots. A queue that is too short for the burst drops its end and the
 * retries behind it, so a fixed order would make the same live members miss every round.
 */
__attribute__((noinline)) int rc_fan_out(struct __sk_buff *skb, __u32 level, __u32 own, __u32 rail, __u32 sum)
{
	const struct rc_tally *t = rc_tally_at(level);
	const struct rc_peer *all = rc_find_peer(level, own, rail);
	__u32 first;

	if (!rc_has_rail(rail))
		return 0;
	if (all && all->transport)
		return rc_send(skb, level * RC_SLOTS + own, rail, sum, false);
	if (!t)
		return 0;
	first = rc_next_recipient(t->round % RC_WORDS_OF_SLOTS * 64);
	for (__u32 n = 0, slot = first; n < RC_SLOTS && slot < RC_SLOTS; n++) {
		rc_send(skb, level * RC_SLOTS + slot, rail, sum, false);
		slot = rc_next_recipient(slot + 1);
		if (slot == first)
			break;
	}
	return 0;
}

/* rc_fan_out_all_rails sends the frame f, which is in the packet, on every rail. */
static __always_inline void rc_fan_out_all_rails(struct __sk_buff *skb, __u32 level, struct rc_frame *f)
{
	__u32 own = bpf_ntohs(f->h.from), sum = rc_frame_sum(f);

#pragma unroll
	for (__u32 rail = 0; rail < RC_RAILS; rail++)
		rc_fan_out(skb, level, own, rail, sum);
}

/* rc_last_frame returns the frame at the end of the packet, or null if the packet has the wrong length. */
static __always_inline struct rc_frame *rc_last_frame(const struct __sk_buff *skb)
{
	__u32 length = skb->len - RC_FRAME_LEN; /* the length of the headers */
	struct rc_frame *f;

	if (length > RC_HEADERS_MAX)
		return 0;
	f = (void *)(long)skb->data + length;
	return (void *)(f + 1) > (void *)(long)skb->data_end ? 0 : f;
}

/*
 * rc_send_to addresses the heartbeat in the packet to a single slot (at = level * 256 + slot), signs it and sends it on
 * every rail. If via is a valid slot, the member in that slot relays it. retry is true if the heartbeat was already
 * sent in this round.
 */
__attribute__((noinline)) int rc_send_to(struct __sk_buff *skb, __u32 at, __u32 via, bool retry)
{
	bool through = via < RC_SLOTS;
	struct rc_frame *f = rc_last_frame(skb);
	const struct rc_key *key;
	__u32 sum;

	if (!f)
		return 0;
	f->h.to = bpf_htons((__u16)(at % RC_SLOTS));
	f->h.flags = (f->h.flags & ~RC_FLAG_RELAY) | (through ? RC_FLAG_RELAY : 0);
	f->h.via = through ? bpf_htons((__u16)via) : 0;
	key = rc_find_key(f);
	if (!key)
		return 0;
	rc_sign(f, key);
	sum = rc_frame_sum(f);
	if (through)
		at = (at & ~(RC_SLOTS - 1)) + via;
	for (__u32 rail = 0; rail < RC_RAILS; rail++)
		rc_send(skb, at, rail, sum, retry && !through);
	return 0;
}

#endif
