/* SPDX-License-Identifier: GPL-2.0-only OR BSD-2-Clause */
/*
 * The link layer. This is the only file that knows about devices without an Ethernet header, called IP devices here:
 * IPoIB, IP tunnels and tun. Its counterpart in Go is dataplane/plane/linklayer.go.
 *
 * All other files see Ethernet only. A datagram that arrives on an IP device gets an Ethernet header whose addresses
 * are zero. A packet that leaves with a zero destination address is handed to the kernel's routing and neighbor code,
 * which replaces that header with the device's own.
 *
 * The length of an IP device's link header is never assumed. It is 0 on tunnels, 24 bytes on most IPoIB drivers and 48
 * bytes on Omni-Path's hfi1.
 */
#ifndef RC_LINK_H
#define RC_LINK_H

#include <linux/pkt_cls.h>

#include "packet/parse.h"

/* The longest link header that is supported, in bytes. */
#define RC_LINK_HEADER_MAX 128

/* The socket priority of every frame that is sent (plane.Priority). Queues and VLAN egress maps classify by it. */
#define RC_PRIORITY 6

/* The index of the loopback device. BPF_PROG_TEST_RUN also presents packets as if they had arrived on it. */
#define RC_LOOPBACK 1

/* rc_ip_headers holds a copy of a packet's IP and UDP headers. */
union rc_ip_headers {
	struct iphdr ip4;
	struct ipv6hdr ip6;
	__u8 bytes[sizeof(struct ipv6hdr) + sizeof(struct udphdr)];
};

/*
 * rc_find_datagram is rc_find_frame for IP devices. It starts at the network header, and copies the headers there to h.
 */
static __always_inline bool rc_find_datagram(struct __sk_buff *skb, union rc_ip_headers *h, struct rc_parsed *p)
{
	bool four = skb->protocol == bpf_htons(ETH_P_IP);

	if (!four && skb->protocol != bpf_htons(ETH_P_IPV6))
		return false;
	if (bpf_skb_load_bytes_relative(skb, 0, h, sizeof(*h), BPF_HDR_START_NET)) {
		/* That helper reads only the linear part of the packet. */
		rc_pull(skb, RC_LINK_HEADER_MAX + sizeof(*h));
		if (bpf_skb_load_bytes_relative(skb, 0, h, sizeof(*h), BPF_HDR_START_NET))
			return false;
	}
	return four ? rc_find_ip4(h, h + 1, p) : rc_find_ip6(h, h + 1, p);
}

/* rc_is_for_daemon reports whether a packet from an IP device begins with RC_DATAGRAM_MAGIC. */
static __always_inline bool rc_is_for_daemon(struct __sk_buff *skb)
{
	union rc_ip_headers h;
	struct rc_parsed p;
	__be32 magic = 0;

	/* IP devices do not pad packets, so the payload is at the end. */
	return rc_find_datagram(skb, &h, &p) && !bpf_skb_load_bytes(skb, skb->len - p.payload, &magic, sizeof(magic)) &&
	       magic == bpf_htonl(RC_DATAGRAM_MAGIC);
}

/* rc_is_ip_device reports whether a device is one of this host's rails and has no Ethernet header. */
static __always_inline bool rc_is_ip_device(__u32 ifindex)
{
	for (__u32 rail = 0; rail < RC_RAILS; rail++) {
		const struct rc_host *host = rc_find_host(rail);

		if (host && host->device == ifindex && host->is_ip_device)
			return true;
	}
	return false;
}

/*
 * rc_resize_link_header changes the length of the link header from length to ETH_HLEN, and reports whether it could.
 *
 * No helper removes bytes from a link header, but bpf_skb_adjust_room removes those right behind it. So the first bytes
 * of the IP packet are copied into the end of the link header, and then removed from their old position.
 */
static __always_inline bool rc_resize_link_header(struct __sk_buff *skb, __u64 length)
{
	__u8 moved[RC_LINK_HEADER_MAX - ETH_HLEN] = {}; /* Older verifiers do not see that the helper fills it. */
	__u64 excess = length - ETH_HLEN - 1;
	/* These take the length in 64 bits, because the verifier of RHEL 8 forgets a lower bound in a 32-bit move. */
	long (*load)(const void *, __u32, void *, __u64) = (void *)bpf_skb_load_bytes;
	long (*store)(void *, __u32, const void *, __u64, __u64) = (void *)bpf_skb_store_bytes;

	if (length <= ETH_HLEN)
		return length == ETH_HLEN || !bpf_skb_change_head(skb, ETH_HLEN - length, 0);
	/* Check the bound on excess - 1, so that the verifier of Linux 6.1 knows that excess is not 0. */
	barrier_var(excess);
	if (excess >= sizeof(moved))
		return false;
	barrier_var(excess);
	excess++;
	return !load(skb, length, moved, excess) && !store(skb, ETH_HLEN, moved, excess, 0) &&
	       !bpf_skb_adjust_room(skb, -(int)excess, BPF_ADJ_ROOM_MAC, 0);
}

/*
 * rc_make_ethernet gives a datagram from an IP device an Ethernet header, and returns RC_NONE if it did. From then on
 * the packet must be sent or dropped, because the stack would look for the IP header at its old offset.
 *
 * It returns RC_BAD_DESTINATION, and leaves the packet unchanged, if the datagram is not for one of this host's rails.
 * It returns RC_BAD_LENGTH if the packet must be dropped.
 */
static __always_inline enum rc_reason rc_make_ethernet(struct __sk_buff *skb)
{
	struct ethhdr eth = { .h_proto = skb->protocol };
	union rc_ip_headers h;
	const __u32 *to6 = h.ip6.daddr.in6_u.u6_addr32;
	struct rc_parsed p;
	__u32 rail;

	if (!rc_find_datagram(skb, &h, &p))
		return RC_BAD_DESTINATION;
	if (p.transport == RC_UDP4)
		rail = rc_rail_by_ip4(0, 0, h.ip4.daddr);
	else
		rail = rc_rail_by_ip6(0, 0, rc_half_ip6(to6), rc_half_ip6(to6 + 2));
	if (rail >= RC_RAILS)
		return RC_BAD_DESTINATION;
	/* IP devices do not pad packets, so everything that is not the IP packet is the link header. */
	if (p.payload < RC_FRAME_LEN || p.payload > RC_PADDED_LEN_MAX ||
	    !rc_resize_link_header(skb, skb->len - (p.at - ETH_HLEN + p.payload)) ||
	    bpf_skb_store_bytes(skb, 0, &eth, sizeof(eth), 0))
		return RC_BAD_LENGTH;
	return RC_NONE;
}

/* rc_transmit sends a packet through a device, ahead of bulk traffic, and returns the TC action that does so. */
static __always_inline int rc_transmit(struct __sk_buff *skb, __u32 ifindex)
{
	const struct ethhdr *eth = (void *)(long)skb->data;

	if ((void *)(eth + 1) > (void *)(long)skb->data_end)
		return TC_ACT_SHOT;
	skb->priority = RC_PRIORITY;
	if (rc_mac(eth->h_dest) || ifindex == RC_LOOPBACK) /* The loopback device's own address is zero. */
		return bpf_redirect(ifindex, 0);
	return bpf_redirect_neigh(ifindex, 0, 0, 0);
}

#endif
