/* SPDX-License-Identifier: GPL-2.0-only OR BSD-2-Clause */
/*
 * The BPF programs of the kernel data plane. docs/internals/data-plane.md describes the design.
 *
 * A received frame passes through three programs, each of which has an XDP and a TC version:
 *  1. The entry program (rc_xdp_door, rc_tc_door, rc_tc_ip_door) stays attached to the device. It passes all other
 *     traffic, and makes a tail call for Rollcall frames. An upgrade replaces the target of that call. If there is no
 *     target, Rollcall frames pass too.
 *  2. rc_xdp_enter or rc_tc_enter finds out whether the daemon is running.
 *  3. rc_xdp_serve or rc_tc_serve validates the frame, and then answers, counts or relays it.
 *
 * rc_control executes the daemon's commands, and rc_watch starts the silence timers. rc_tick sends a leader's
 * heartbeats and casts this node's own vote. A follower does not need rc_tick, so a starting node answers frames before
 * the verifier has checked it.
 *
 * The headers are grouped by job:
 *   - packet/ parses, authenticates, dispatches and addresses frames. Start with packet/serve.h.
 *   - follower/ answers and relays requests, and notices a silent leader.
 *   - leader/heartbeats/ builds and sends heartbeats.
 *   - leader/replies/ counts replies and votes, and detects failed members.
 *   - clock/ triggers a heartbeat once per interval.
 *   - daemon/ executes the daemon's operations.
 *   - state/ defines the maps and the primitives that all other code shares.
 *   - vm/ answers for a paused VM, as part of fence.bpf.c.
 *
 * The loader may set BPF_F_XDP_HAS_FRAGS on the XDP programs, which devices with a large MTU require. This is safe
 * because a Rollcall frame always fits in the first buffer, and a ping's padding is never read.
 */
#include <linux/bpf.h>
#include <linux/if_packet.h>
#include <linux/pkt_cls.h>

#include "daemon/command.h"
#include "daemon/request.h"
#include "follower/silence_timer.h"
#include "packet/link.h"
#include "clock/tick.h"

char _license[] SEC("license") = "Dual BSD/GPL";

SEC("xdp")
int rc_xdp_door(struct xdp_md *ctx)
{
	struct rc_parsed parsed;

	if (rc_find_frame((void *)(long)ctx->data, (void *)(long)ctx->data_end, &parsed))
		bpf_tail_call(ctx, &rc_xdp_progs, 0);
	return XDP_PASS;
}

/* rc_xdp_untag removes the outer VLAN tag by moving the MAC addresses over it. */
static __always_inline bool rc_xdp_untag(struct xdp_md *ctx)
{
	void *data = (void *)(long)ctx->data, *data_end = (void *)(long)ctx->data_end;
	__u8 addresses[2 * ETH_ALEN];

	if (data + sizeof(addresses) > data_end)
		return false;
	__builtin_memcpy(addresses, data, sizeof(addresses));
	if (bpf_xdp_adjust_head(ctx, sizeof(struct rc_vlan)))
		return false;
	data = (void *)(long)ctx->data;
	data_end = (void *)(long)ctx->data_end;
	if (data + sizeof(addresses) > data_end)
		return false;
	__builtin_memcpy(data, addresses, sizeof(addresses));
	return true;
}

/*
 * rc_xdp_enter records whether the daemon is running, and then calls the frame logic. The first tail call succeeds only
 * while the daemon's descriptors keep rc_xdp_agent populated.
 */
SEC("xdp")
int rc_xdp_enter(struct xdp_md *ctx)
{
	rc_set_daemon_exited(0);
	bpf_tail_call(ctx, &rc_xdp_agent, 0);
	rc_set_daemon_exited(1);
	bpf_tail_call(ctx, &rc_xdp_logic, 0);
	return XDP_PASS;
}

SEC("xdp")
int rc_xdp_serve(struct xdp_md *ctx)
{
	void *data = (void *)(long)ctx->data, *data_end = (void *)(long)ctx->data_end;
	__u32 ifindex = ctx->ingress_ifindex;

	if (rc_priority_tagged(data, data_end)) {
		if (!rc_xdp_untag(ctx))
			return XDP_ABORTED;
		data = (void *)(long)ctx->data;
		data_end = (void *)(long)ctx->data_end;
	}
	switch (rc_serve(data, data_end, data_end - data, false, false, 0, &ifindex)) {
	case RC_SEND:
		return ifindex == ctx->ingress_ifindex ? XDP_TX : bpf_redirect(ifindex, 0);
	case RC_DROP:
		return XDP_DROP;
	default:
		return XDP_PASS;
	}
}

/* rc_tc_door is the TC entry program. It passes packets with TC_ACT_UNSPEC, so that later filters still run. */
SEC("tc")
int rc_tc_door(struct __sk_buff *skb)
{
	struct rc_parsed parsed;

	rc_pull(skb, RC_HEADERS_MAX);
	if (rc_find_frame((void *)(long)skb->data, (void *)(long)skb->data_end, &parsed))
		bpf_tail_call(skb, &rc_tc_progs, 0);
	return TC_ACT_UNSPEC;
}

/* The entry program for devices without an Ethernet header. */
SEC("tc")
int rc_tc_ip_door(struct __sk_buff *skb)
{
	union rc_ip_headers headers;
	struct rc_parsed parsed;

	if (rc_find_datagram(skb, &headers, &parsed))
		bpf_tail_call(skb, &rc_tc_progs, 0);
	return TC_ACT_UNSPEC;
}

/*
 * rc_skb_priority_tagged is rc_priority_tagged for TC, where the stack has already moved the outer tag to the metadata.
 */
static __always_inline bool rc_skb_priority_tagged(const struct __sk_buff *skb)
{
	const void *data = (void *)(long)skb->data, *data_end = (void *)(long)skb->data_end;
	const struct ethhdr *eth = data;

	if (!skb->vlan_present)
		return rc_priority_tagged(data, data_end);
	return (void *)(eth + 1) <= data_end && !(skb->vlan_tci & RC_VLAN_ID) && !rc_is_vlan(eth->h_proto);
}

/* rc_tc_pass passes a packet to the stack, unless rc_tc_enter has replaced its link header. */
static __always_inline int rc_tc_pass(const struct __sk_buff *skb)
{
	return rc_is_ip_device(skb->ifindex) ? TC_ACT_SHOT : TC_ACT_UNSPEC;
}

SEC("tc")
int rc_tc_enter(struct __sk_buff *skb)
{
	enum rc_reason refused = RC_NONE;

	if (rc_is_ip_device(skb->ifindex)) {
		/* The stack could not read a datagram with another link header. */
		if (rc_is_for_daemon(skb) && rc_admit_datagram(rc_now()))
			return TC_ACT_UNSPEC;
		refused = rc_make_ethernet(skb);
	}
	if (refused) {
		rc_count_frame(refused);
		return refused == RC_BAD_DESTINATION ? TC_ACT_UNSPEC : TC_ACT_SHOT;
	}
	rc_set_daemon_exited(0);
	bpf_tail_call(skb, &rc_tc_agent, 0);
	rc_set_daemon_exited(1);
	bpf_tail_call(skb, &rc_tc_logic, 0);
	return rc_tc_pass(skb);
}

SEC("tc")
int rc_tc_serve(struct __sk_buff *skb)
{
	__u32 ifindex = skb->ifindex;

	if (rc_skb_priority_tagged(skb) && bpf_skb_vlan_pop(skb))
		return TC_ACT_SHOT;
	rc_pull(skb, RC_HEADERS_MAX + RC_FRAME_LEN);
	switch (rc_serve((void *)(long)skb->data, (void *)(long)skb->data_end, skb->len, skb->vlan_present, true,
			 skb->pkt_type == PACKET_HOST ? ifindex : 0, &ifindex)) {
	case RC_SEND:
		return rc_transmit(skb, ifindex);
	case RC_DROP:
		return TC_ACT_SHOT;
	default:
		return rc_tc_pass(skb);
	}
}

/*
 * rc_control executes the commands that every node needs. It also holds the place of rc_tick on the clock's device
 * until rc_tick is loaded, and drops the packets that arrive there.
 */
SEC("tc")
int rc_control(struct __sk_buff *skb)
{
	if (skb->ifindex != RC_LOOPBACK)
		return TC_ACT_SHOT;
	rc_pull(skb, sizeof(struct rc_op_header) + sizeof(struct rc_command));
	return rc_finish_operation(skb, rc_execute_control((void *)(long)skb->data, (void *)(long)skb->data_end), 0);
}

/*
 * rc_watch executes RC_OP_WATCH. It is a separate program, because a kernel without BPF timers rejects every program
 * that contains their code, even if that code is unreachable.
 */
SEC("tc")
int rc_watch(struct __sk_buff *skb)
{
	const struct rc_op_header *header = (void *)(long)skb->data;

	if ((void *)(header + 1) > (void *)(long)skb->data_end || header->op != RC_OP_WATCH || header->level >= RC_LEVELS)
		return -1;
	return rc_finish_operation(skb, rc_start_silence_timer(header->level * 2 + (header->seat & 1)), 0);
}

/* rc_route sends the packet to a peer through the kernel's routing. See rc_send_routed. */
static __always_inline int rc_route(struct __sk_buff *skb, __u32 index)
{
	const struct rc_peer *peer = rc_peer_at(index);

	skb->mark = 0;
	skb->priority = RC_PRIORITY;
	return peer ? bpf_redirect_neigh(peer->ifindex, 0, 0, 0) : TC_ACT_SHOT;
}

/*
 * rc_serve_daemon handles a packet from the daemon, and returns 0 on success. The packet is an operation (struct
 * rc_op_header), a clock frame to inject, or a frame that triggers an immediate tick.
 */
static __always_inline int rc_serve_daemon(struct __sk_buff *skb, const struct rc_pace *pace)
{
	__u32 number = skb->mark - RC_SEED_MARK;

	if (number > RC_CLOCK_FRAMES) {
		rc_pull(skb, sizeof(struct rc_op_header) + 2 * RC_FRAME_LEN);
		return rc_finish_operation(skb, rc_execute_request((void *)(long)skb->data, (void *)(long)skb->data_end),
					   RC_FRAME_LEN);
	}
	rc_set_mark(skb, RC_CLOCK_MARK + number);
	if (RC_CLOCK_MARK + number == RC_IMMEDIATE_MARK)
		return bpf_clone_redirect(skb, pace->tick, BPF_F_INGRESS);
	return bpf_clone_redirect(skb, pace->clock, 0);
}

/*
 * rc_tick is attached to the device where clock frames arrive, and sends the heartbeats that are due on each tick. The
 * daemon also runs it with BPF_PROG_TEST_RUN, in which case the packet appears to come from the loopback device. One
 * program does both jobs so that the verifier checks their shared code only once.
 */
SEC("tc")
int rc_tick(struct __sk_buff *skb)
{
	__u32 mark = rc_mark(skb), number = mark - RC_CLOCK_MARK, index = mark - RC_ROUTE_MARK;
	bool immediate = mark == RC_IMMEDIATE_MARK, leads;
	struct rc_pace *pace = rc_pace_at(0);
	__u64 now = rc_now();

	if (!pace)
		return TC_ACT_SHOT;
	if (skb->ifindex == RC_LOOPBACK && number > RC_CLOCK_FRAMES)
		return rc_serve_daemon(skb, pace);
	if (index < RC_LEVELS * RC_SLOTS * RC_RAILS)
		return rc_route(skb, index);
	if (number >= RC_CLOCK_FRAMES && !immediate) {
		rc_count(&pace->strange);
		return TC_ACT_SHOT;
	}
	if (!immediate && rc_tick_too_early(pace, now))
		return rc_queue_missing(pace) ? TC_ACT_SHOT : bpf_redirect(pace->clock, 0);
	if (!immediate)
		rc_record_tick(pace, number, now);
	rc_pull(skb, RC_HEADERS_MAX + RC_FRAME_LEN);
	skb->mark = 0;
	skb->priority = RC_PRIORITY;
	leads = rc_send_all_due(skb, pace);
	if (immediate)
		return TC_ACT_SHOT;
	if (!leads) {
		pace->frame_at[number & (RC_CLOCK_FRAMES - 1)] = 0;
		return TC_ACT_SHOT;
	}
	rc_set_mark(skb, mark);
	return bpf_redirect(pace->clock, 0);
}
