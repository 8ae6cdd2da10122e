/* SPDX-License-Identifier: GPL-2.0-only OR BSD-2-Clause */
/*
 * The forwarder at a rail's siblings. A sibling is another Ethernet interface of this host in the rail's subnet. By
 * default Linux answers ARP requests for any local address on any interface, so peers and routers may send a rail's
 * datagrams to a sibling, where no entry program sees them. The forwarder hands those datagrams to the rail's
 * interface, as if they had arrived there. It lets every other packet pass.
 *
 * The forwarder also serves a rail's legs, which are interfaces in other networks, such as those of a head node in each
 * rack. A reply must leave through the leg, so there the forwarder calls the frame logic itself.
 *
 * The daemon loads one copy for each sibling and each leg.
 */
#include <linux/bpf.h>
#include <linux/if_ether.h>
#include <linux/if_packet.h>
#include <linux/pkt_cls.h>

#include "packet/parse.h"
#include "state/progs.h"

char _license[] SEC("license") = "Dual BSD/GPL";

/* The rail. Set before the program is loaded. */
const volatile __u32 rc_rail_ifindex;
const volatile __u8 rc_rail_mac[ETH_ALEN];
const volatile __u32 rc_rail_ip[4]; /* an IPv4 address is mapped into IPv6 */
const volatile bool rc_at_leg;

/* The tc_index of a forwarded packet. It prevents a loop if a sibling is stacked on the rail's interface. */
#define RC_FORWARDED 0x7263

/* Reports whether the packet is an untagged Rollcall datagram for the rail's address. */
static __always_inline bool rc_is_for_rail(struct __sk_buff *skb)
{
	__u32 to[4] = { 0, 0, bpf_htonl(0xffff), 0 };
	struct rc_parsed parsed;

	if (skb->pkt_type != PACKET_HOST || (skb->vlan_present && skb->vlan_tci & RC_VLAN_ID))
		return false;
	rc_pull(skb, RC_HEADERS_MAX);
	if (!rc_find_frame((void *)(long)skb->data, (void *)(long)skb->data_end, &parsed) || parsed.tagged ||
	    parsed.transport == RC_ETHER)
		return false;
	if (parsed.transport == RC_UDP4 ? bpf_skb_load_bytes(skb, ETH_HLEN + __builtin_offsetof(struct iphdr, daddr), &to[3], 4) :
					 bpf_skb_load_bytes(skb, ETH_HLEN + __builtin_offsetof(struct ipv6hdr, daddr), to, 16))
		return false;
	return to[0] == rc_rail_ip[0] && to[1] == rc_rail_ip[1] && to[2] == rc_rail_ip[2] && to[3] == rc_rail_ip[3];
}

/*
 * rc_serve_at_leg passes a packet to the frame logic. It clears the source address, which becomes the destination of a
 * reply. rc_transmit then uses the kernel's routing, so the reply carries the leg's hardware address and not the rail's.
 */
static __always_inline int rc_serve_at_leg(struct __sk_buff *skb)
{
	__u8 none[ETH_ALEN] = {};

	if (bpf_skb_store_bytes(skb, ETH_ALEN, none, ETH_ALEN, 0))
		return TC_ACT_SHOT;
	bpf_tail_call(skb, &rc_tc_progs, 0);
	return TC_ACT_UNSPEC;
}

SEC("tc")
int rc_forward(struct __sk_buff *skb)
{
	__u8 mac[ETH_ALEN];

	if (skb->tc_index == RC_FORWARDED) {
		/* A forwarded packet bypasses XDP. If the rail uses XDP, this program is attached there too, as a TC entry. */
		if (skb->ifindex == rc_rail_ifindex)
			bpf_tail_call(skb, &rc_tc_progs, 0);
		return TC_ACT_UNSPEC;
	}
	if (skb->ifindex == rc_rail_ifindex || !rc_is_for_rail(skb))
		return TC_ACT_UNSPEC;
	for (int i = 0; i < ETH_ALEN; i++)
		mac[i] = rc_rail_mac[i];
	if (bpf_skb_store_bytes(skb, 0, mac, ETH_ALEN, 0))
		return TC_ACT_SHOT;
	if (rc_at_leg)
		return rc_serve_at_leg(skb);
	skb->tc_index = RC_FORWARDED;
	return bpf_redirect(rc_rail_ifindex, BPF_F_INGRESS);
}
