/* SPDX-License-Identifier: GPL-2.0-only OR BSD-2-Clause */
/*
 * Recognizes Rollcall frames among all packets that a host receives, and rewrites the headers of a request for the
 * reply. IPv4 packets with options, fragments and IPv6 packets with extension headers never match, because Rollcall
 * sends none.
 */
#ifndef RC_PARSE_H
#define RC_PARSE_H

#include <linux/if_ether.h>
#include <linux/in.h>
#include <linux/ip.h>
#include <linux/ipv6.h>
#include <linux/udp.h>

#include "state/maps.h"

/* The loader sets these constants. */
const volatile __u16 rc_ethertype = 0x88b5;
const volatile __u16 rc_port = 7746;

#define RC_UDP_LEN (sizeof(struct udphdr) + RC_FRAME_LEN)
#define RC_MAX_TAGS 2
#define RC_VLAN_ID 0x0fff
#define RC_DONT_FRAGMENT 0x4000
#define RC_HEADER_UDP4 (ETH_HLEN + sizeof(struct iphdr) + sizeof(struct udphdr))
#define RC_HEADER_UDP6 (ETH_HLEN + sizeof(struct ipv6hdr) + sizeof(struct udphdr))
#define RC_HEADERS_MAX RC_HEADER_UDP6

struct rc_vlan {
	__be16 control;
	__be16 type;
};

static __always_inline bool rc_is_vlan(__be16 type)
{
	return type == bpf_htons(ETH_P_8021Q) || type == bpf_htons(ETH_P_8021AD);
}

/* rc_parsed describes the frame that was found in a packet. */
struct rc_parsed {
	enum rc_transport transport;
	__u32 at;      /* the offset of the frame, valid only if the packet is not tagged */
	bool tagged;   /* The packet has a VLAN tag. */
	__u32 payload; /* the length of the UDP payload, or 0 for raw Ethernet or if the headers contradict each other */
};

/*
 * rc_holds reports whether the first length bytes of the packet are accessible. The compiler cannot omit this check, so
 * it serves to repeat an earlier one for the verifier (see state/bits.h).
 */
static __always_inline bool rc_holds(const void *data, const void *data_end, __u32 length)
{
	const void *end = data + length;

	barrier_var(end);
	return end <= data_end;
}

/* rc_pull makes the first length bytes of the packet, or all of a shorter packet, directly accessible. */
static __always_inline void rc_pull(struct __sk_buff *skb, __u32 length)
{
	if (length > skb->len)
		length = skb->len;
	if (skb->data_end - skb->data < length)
		bpf_skb_pull_data(skb, length);
}

static __always_inline bool rc_is_frame_port(const struct udphdr *udp)
{
	return udp->dest == bpf_htons(rc_port);
}

/* rc_udp_payload returns rc_parsed.payload. length is the length of the datagram according to the IP header. */
static __always_inline __u32 rc_udp_payload(const struct udphdr *udp, __u32 length)
{
	return bpf_ntohs(udp->len) == length ? length - sizeof(*udp) : 0;
}

static __always_inline bool rc_find_ip4(const void *at, const void *data_end, struct rc_parsed *p)
{
	const struct iphdr *ip = at;
	const struct udphdr *udp = (const void *)(ip + 1);

	if ((const void *)(udp + 1) > data_end)
		return false;
	if (ip->ihl != 5 || ip->version != 4 || ip->protocol != IPPROTO_UDP)
		return false;
	if (ip->frag_off & bpf_htons((__u16)~RC_DONT_FRAGMENT) || !rc_is_frame_port(udp))
		return false;
	p->transport = RC_UDP4;
	p->at = ETH_HLEN + sizeof(*ip) + sizeof(*udp);
	p->payload = rc_udp_payload(udp, bpf_ntohs(ip->tot_len) - sizeof(*ip));
	return true;
}

static __always_inline bool rc_find_ip6(const void *at, const void *data_end, struct rc_parsed *p)
{
	const struct ipv6hdr *ip = at;
	const struct udphdr *udp = (const void *)(ip + 1);

	if ((const void *)(udp + 1) > data_end)
		return false;
	if (ip->version != 6 || ip->nexthdr != IPPROTO_UDP || !rc_is_frame_port(udp))
		return false;
	p->transport = RC_UDP6;
	p->at = ETH_HLEN + sizeof(*ip) + sizeof(*udp);
	p->payload = rc_udp_payload(udp, bpf_ntohs(ip->payload_len));
	return true;
}

/*
 * rc_find_frame reports whether the packet carries a Rollcall frame, and describes it in p. It runs for every packet
 * that the host receives, so it reads no map.
 */
static __always_inline bool rc_find_frame(const void *data, const void *data_end, struct rc_parsed *p)
{
	const struct ethhdr *eth = data;
	const void *at = eth + 1;
	__be16 type;

	if (at > data_end)
		return false;
	type = eth->h_proto;
	p->tagged = false;
#pragma unroll
	for (int i = 0; i < RC_MAX_TAGS; i++) {
		const struct rc_vlan *vlan = at;

		if (!rc_is_vlan(type))
			break;
		if ((const void *)(vlan + 1) > data_end)
			return false;
		type = vlan->type;
		at = vlan + 1;
		p->tagged = true;
	}
	if (type == bpf_htons(ETH_P_IP))
		return rc_find_ip4(at, data_end, p);
	if (type == bpf_htons(ETH_P_IPV6))
		return rc_find_ip6(at, data_end, p);
	if (type != bpf_htons(rc_ethertype))
		return false;
	p->transport = RC_ETHER;
	p->at = ETH_HLEN;
	p->payload = 0;
	return true;
}

/*
 * rc_priority_tagged reports whether the packet has a single VLAN tag with ID 0, which only carries a priority. The
 * network stack treats such a packet as untagged, so the socket data plane never sees the tag. The BPF programs remove
 * it to match.
 */
static __always_inline bool rc_priority_tagged(const void *data, const void *data_end)
{
	const struct ethhdr *eth = data;
	const struct rc_vlan *vlan = (const void *)(eth + 1);

	if ((const void *)(vlan + 1) > data_end)
		return false;
	return rc_is_vlan(eth->h_proto) && !(vlan->control & bpf_htons(RC_VLAN_ID)) && !rc_is_vlan(vlan->type);
}

/*
 * rc_mac returns a MAC address as a number, so that it can be passed to global functions, which cannot access the
 * packet.
 */
static __always_inline __u64 rc_mac(const __u8 *a)
{
	const __u16 *words = (const __u16 *)a;

	return words[0] | (__u64)words[1] << 16 | (__u64)words[2] << 32;
}

static __always_inline __u64 rc_half_ip6(const __u32 *half)
{
	return half[0] | (__u64)half[1] << 32;
}

static __always_inline const struct rc_host *rc_find_host(__u32 rail)
{
	return rc_host_at(rail);
}

/*
 * rc_has_mac reports whether a packet's destination MAC address belongs to a rail. accepted_by is the index of the
 * device on which the kernel has classified the packet as addressed to this host, or 0 if it has not. That verdict
 * covers the further addresses of a device, such as those that a balance-alb bond announces for its ports.
 */
static __always_inline bool rc_has_mac(const struct rc_host *host, __u64 mac, __u32 accepted_by)
{
	return mac == rc_mac(host->mac) || (accepted_by && accepted_by == host->device);
}

/*
 * The rc_rail_by functions return the rail that has the given addresses, or RC_RAILS if there is none. They are global
 * functions, so that the loop over the rails does not multiply the paths that the verifier explores in the caller.
 */
__attribute__((noinline)) __u32 rc_rail_by_ether(__u64 mac, __u32 accepted_by)
{
#pragma nounroll
	for (__u32 rail = 0; rail < RC_RAILS; rail++) {
		const struct rc_host *host = rc_find_host(rail);

		if (host && host->transports & RC_ETHER &&
		    (rc_has_mac(host, mac, accepted_by) || mac == rc_mac(host->group_mac)))
			return rail;
	}
	return RC_RAILS;
}

__attribute__((noinline)) __u32 rc_rail_by_ip4(__u64 mac, __u32 accepted_by, __u32 ip)
{
#pragma nounroll
	for (__u32 rail = 0; rail < RC_RAILS; rail++) {
		const struct rc_host *host = rc_find_host(rail);

		if (host && host->transports & RC_UDP4 && rc_has_mac(host, mac, accepted_by) &&
		    ip == *(const __u32 *)host->ip4)
			return rail;
	}
	return RC_RAILS;
}

__attribute__((noinline)) __u32 rc_rail_by_ip6(__u64 mac, __u32 accepted_by, __u64 first, __u64 last)
{
#pragma nounroll
	for (__u32 rail = 0; rail < RC_RAILS; rail++) {
		const struct rc_host *host = rc_find_host(rail);

		if (host && host->transports & RC_UDP6 && rc_has_mac(host, mac, accepted_by) &&
		    first == rc_half_ip6((const __u32 *)host->ip6) && last == rc_half_ip6((const __u32 *)host->ip6 + 2))
			return rail;
	}
	return RC_RAILS;
}

/*
 * rc_rail returns the rail that the packet is addressed to, or RC_RAILS if the packet is for another host. Switches
 * flood packets, and a neighbor must not answer for a dead member. p must describe an untagged packet.
 */
static __always_inline __u32 rc_rail(const void *data, const void *data_end, const struct rc_parsed *p,
				     __u32 accepted_by)
{
	const struct ethhdr *eth = data;
	const struct iphdr *ip4 = data + ETH_HLEN;
	const __u32 *ip6 = ((const struct ipv6hdr *)ip4)->daddr.in6_u.u6_addr32;
	__u64 mac = rc_mac(eth->h_dest);

	if (p->transport == RC_UDP4 && rc_holds(data, data_end, RC_HEADER_UDP4))
		return rc_rail_by_ip4(mac, accepted_by, ip4->daddr);
	if (p->transport == RC_UDP6 && rc_holds(data, data_end, RC_HEADER_UDP6))
		return rc_rail_by_ip6(mac, accepted_by, rc_half_ip6(ip6), rc_half_ip6(ip6 + 2));
	return rc_rail_by_ether(mac, accepted_by);
}

static __always_inline void rc_swap_ports(struct udphdr *udp)
{
	__be16 port = udp->source;

	udp->source = udp->dest;
	udp->dest = port;
	udp->check = 0;
}

/* rc_fold turns a sum of words into a UDP checksum. It never returns zero, which would mean "no checksum". */
static __always_inline __sum16 rc_fold(__u64 sum)
{
#pragma unroll
	for (int i = 0; i < 4; i++)
		sum = (sum & 0xffff) + (sum >> 16);
	sum = ~sum & 0xffff;
	return sum ? sum : 0xffff;
}

/* rc_udp6_sum computes the checksum of the whole datagram, which IPv6 requires. Padding is zero, so it adds nothing. */
static __always_inline __sum16 rc_udp6_sum(const struct ipv6hdr *ip, const struct udphdr *udp)
{
	__u64 sum = udp->len + bpf_htons(IPPROTO_UDP);

	sum += (__u32)bpf_csum_diff(0, 0, (__be32 *)&ip->saddr, 32, 0);
	sum += (__u32)bpf_csum_diff(0, 0, (__be32 *)udp, RC_UDP_LEN, 0);
	return rc_fold(sum);
}

/*
 * rc_swap_addresses addresses the packet back to its sender. The frame must be final, because the checksum is computed
 * here. The new source address is mac and not the old destination, which may be a multicast address.
 */
static __always_inline void rc_swap_addresses(void *data, const void *data_end, const struct rc_parsed *p,
					      const volatile __u8 *mac)
{
	struct ethhdr *eth = data;

	__builtin_memcpy(eth->h_dest, eth->h_source, ETH_ALEN);
	for (int i = 0; i < ETH_ALEN; i++)
		eth->h_source[i] = mac[i];
	if (p->transport == RC_UDP4 && rc_holds(data, data_end, RC_HEADER_UDP4)) {
		struct iphdr *ip = data + ETH_HLEN;
		__be32 from = ip->saddr;

		ip->saddr = ip->daddr; /* The swap does not change the header checksum. */
		ip->daddr = from;
		rc_swap_ports((void *)(ip + 1));
	} else if (p->transport == RC_UDP6 && rc_holds(data, data_end, RC_HEADER_UDP6 + RC_FRAME_LEN)) {
		struct ipv6hdr *ip = data + ETH_HLEN;
		struct udphdr *udp = (void *)(ip + 1);
		struct in6_addr from = ip->saddr;

		ip->saddr = ip->daddr;
		ip->daddr = from;
		rc_swap_ports(udp);
		udp->check = rc_udp6_sum(ip, udp);
	}
}

#endif
