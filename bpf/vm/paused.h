/* SPDX-License-Identifier: GPL-2.0-only OR BSD-2-Clause */
/*
 * What a host does for a virtual machine that is paused. It answers the beats of the machine's virtual cluster in its
 * stead, and whoever looks for its hardware address. When the machine goes on, its clock may have stood still: it may
 * trust a lease that ended long ago. So until any such lease has ended by its own clock nothing passes but ARP and the
 * frames by which it gets the next one.
 */
#ifndef RC_PAUSED_H
#define RC_PAUSED_H

#include "packet/parse.h"
#include "packet/siphash.h"

/* fence.frozen */
struct rc_frozen {
	__u64 vouched_until; /* the machine is paused, and until then the host answers for it; 0: it runs */
	__u64 shut_until;    /* until then its lease may be an old one */
	__u32 lease_us;	     /* length of a lease, as the last beat from it, or for it while it was paused, says */
	__u16 slot;	     /* in its virtual cluster, as its own frames tell */
	__u16 known;	     /* 1: one did */
};

RC_ARRAY(rc_frozen, 1, struct rc_frozen, 0);

/* Set before the program is loaded. */
const volatile __u8 rc_fence_mac[ETH_ALEN];
const volatile __u8 rc_fence_ip[4];

/* An ARP packet for IPv4 over Ethernet. */
struct rc_arp {
	__be16 hardware;
	__be16 protocol;
	__u8 hardware_len;
	__u8 protocol_len;
	__be16 operation;
	__u8 from_mac[ETH_ALEN];
	__u8 from_ip[4];
	__u8 to_mac[ETH_ALEN];
	__u8 to_ip[4];
} __attribute__((packed));

#define RC_ARP_REQUEST 1
#define RC_ARP_REPLY 2

static __always_inline bool rc_is_own_mac(const __u8 *mac)
{
	for (int i = 0; i < ETH_ALEN; i++)
		if (mac[i] != rc_fence_mac[i])
			return false;
	return true;
}

static __always_inline bool rc_is_own_ip(const __u8 *ip)
{
	for (int i = 0; i < 4; i++)
		if (ip[i] != rc_fence_ip[i])
			return false;
	return true;
}

static __always_inline struct rc_frozen *rc_is_frozen(void)
{
	return rc_frozen_at(0);
}

/* The frame in a packet that the machine's virtual cluster signed, and the key; null: there is none. */
static __always_inline struct rc_frame *rc_signed_frame(struct __sk_buff *skb, struct rc_place *place,
							const struct rc_key **key)
{
	struct rc_frame *f;

	if (!rc_find((void *)(long)skb->data, (void *)(long)skb->data_end, place) || place->tagged ||
	    place->transport != RC_UDP4 || !place->whole)
		return 0;
	rc_pull(skb, RC_HEADER_UDP4 + RC_FRAME_LEN);
	f = (void *)(long)skb->data + RC_HEADER_UDP4;
	if ((void *)(f + 1) > (void *)(long)skb->data_end || f->h.magic != bpf_htonl(RC_MAGIC) || f->h.version != RC_WIRE_VERSION)
		return 0;
	*key = rc_find_key(f);
	return *key && rc_signed(f, *key) ? f : 0;
}

static __always_inline void rc_learn_lease(struct rc_frozen *is, const struct rc_frame *f)
{
	if (f->h.kind == RC_BEAT)
		is->lease_us = bpf_ntohl(f->ask.lease_us);
}

/* Reports whether a packet of the machine may pass, as far as its lease has a say, and learns its slot. */
static __always_inline bool rc_thawed(struct __sk_buff *skb)
{
	const struct ethhdr *eth = (void *)(long)skb->data;
	struct rc_frozen *is = rc_is_frozen();
	const struct rc_key *key;
	const struct rc_frame *f;
	struct rc_place place;

	if (!is || (void *)(eth + 1) > (void *)(long)skb->data_end || eth->h_proto == bpf_htons(ETH_P_ARP))
		return true;
	f = rc_signed_frame(skb, &place, &key);
	if (!f)
		return bpf_ktime_get_boot_ns() >= is->shut_until;
	if (!(f->h.flags & RC_FLAG_RELAY)) { /* else it may be another's, sent on */
		is->slot = bpf_ntohs(f->h.from);
		is->known = 1;
		rc_learn_lease(is, f);
	}
	return true;
}

/* Makes a request for the machine's hardware address the answer. */
static __always_inline bool rc_answer_arp(void *data, void *data_end)
{
	struct ethhdr *eth = data;
	struct rc_arp *arp = (void *)(eth + 1);

	if ((void *)(arp + 1) > data_end || eth->h_proto != bpf_htons(ETH_P_ARP) ||
	    arp->operation != bpf_htons(RC_ARP_REQUEST) || !rc_is_own_ip(arp->to_ip))
		return false;
	arp->operation = bpf_htons(RC_ARP_REPLY);
	__builtin_memcpy(arp->to_mac, arp->from_mac, ETH_ALEN);
	__builtin_memcpy(arp->to_ip, arp->from_ip, 4);
	__builtin_memcpy(eth->h_dest, eth->h_source, ETH_ALEN);
	for (int i = 0; i < ETH_ALEN; i++)
		eth->h_source[i] = arp->from_mac[i] = rc_fence_mac[i];
	for (int i = 0; i < 4; i++)
		arp->from_ip[i] = rc_fence_ip[i];
	return true;
}

/* rules.Frame.AnswerFrozen */
static __always_inline bool rc_answer_frozen(struct rc_frame *f, __u16 slot)
{
	__u16 to = bpf_ntohs(f->h.to);

	if ((f->h.kind != RC_BEAT && f->h.kind != RC_PREPARE && f->h.kind != RC_PROBE) || (to != slot && to != RC_TO_ALL))
		return false;
	f->h.kind++; /* of each of them the answer is next in enum rc_kind */
	f->h.flags &= RC_FLAG_RELAY;
	f->h.to = f->h.from;
	f->h.from = bpf_htons(slot);
	if (!f->h.flags)
		f->h.via = 0;
	f->h.zero = 0;
	f->h.zero2 = 0;
	__builtin_memset(&f->reply, 0, sizeof(f->reply));
	f->reply.health = bpf_htons(RC_HEALTH_FROZEN);
	return true;
}

/*
 * What becomes of a packet for a machine that is paused. Frames that nobody answers are dropped: they would wait for
 * the machine, and be old when it goes on.
 */
static __always_inline int rc_answer_for_machine(struct __sk_buff *skb, struct rc_frozen *is, bool vouches)
{
	const struct rc_key *key;
	struct rc_place place;
	struct rc_frame *f;

	rc_pull(skb, RC_HEADER_UDP4);
	if (vouches && rc_answer_arp((void *)(long)skb->data, (void *)(long)skb->data_end))
		return bpf_redirect(skb->ifindex, BPF_F_INGRESS);
	f = rc_signed_frame(skb, &place, &key);
	if (!f)
		return TC_ACT_UNSPEC;
	rc_learn_lease(is, f);
	if (!vouches || !is->known || !rc_answer_frozen(f, is->slot))
		return TC_ACT_SHOT;
	rc_sign(f, key);
	rc_swap_addresses((void *)f - RC_HEADER_UDP4, &place, rc_fence_mac);
	return bpf_redirect(skb->ifindex, BPF_F_INGRESS);
}

#endif
