/* SPDX-License-Identifier: GPL-2.0-only OR BSD-2-Clause */
/*
 * An announcement is a RARP request (RFC 903) in which a VM asks for its own address. It needs no reply, because its
 * only purpose is that switches learn the port of the VM's MAC address. QEMU sends announcements after a live
 * migration, and fence.Announce sends them on the VM's behalf.
 */
#ifndef RC_ANNOUNCE_H
#define RC_ANNOUNCE_H

#include "vm/paused.h"

#define RC_RARP_REQUEST 3

static __always_inline bool rc_is_zero_ip(const __u8 *ip)
{
	return !(ip[0] | ip[1] | ip[2] | ip[3]);
}

/* rc_is_announcement reports whether a packet is a RARP request that names the VM's MAC address and nothing else. */
static __always_inline bool rc_is_announcement(const struct __sk_buff *skb)
{
	const struct ethhdr *eth = (void *)(long)skb->data;
	const struct rc_arp *arp = (const void *)(eth + 1);

	return (const void *)(arp + 1) <= (void *)(long)skb->data_end && eth->h_proto == bpf_htons(ETH_P_RARP) &&
	       !skb->vlan_present && arp->operation == bpf_htons(RC_RARP_REQUEST) && rc_is_own_mac(eth->h_source) &&
	       rc_is_own_mac(arp->from_mac) && rc_is_own_mac(arp->to_mac) && rc_is_zero_ip(arp->from_ip) &&
	       rc_is_zero_ip(arp->to_ip);
}

#endif
