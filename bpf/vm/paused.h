/* SPDX-License-Identifier: GPL-2.0-only OR BSD-2-Clause */
/*
 * Stands in for a paused VM. The host answers the heartbeats of the VM's virtual cluster, and ARP requests for the VM's
 * address.
 *
 * The VM's clock may stop during the pause, so a resumed VM may trust a lease that expired long ago. Until any such
 * lease has also expired by the VM's clock, the fence passes only ARP and the frames that the VM needs to get a new
 * lease.
 */
#ifndef RC_PAUSED_H
#define RC_PAUSED_H

#include "packet/parse.h"
#include "packet/siphash.h"

/* rc_frozen is the pause state of one VM. Package fence has a Go struct with the same layout. */
struct rc_frozen {
	__u64 vouched_until; /* The host answers for the paused VM until this time. It is 0 while the VM runs. */
	__u64 shut_until;    /* Until this time, the VM may still trust a lease from before the pause. */
	/* The lease duration in the last heartbeat that the VM sent, or that arrived for it while it was paused. */
	__u32 lease_us;
	__u16 slot;  /* the VM's slot in its virtual cluster, learned from its frames */
	__u16 known; /* 1 once slot has been learned */
};

RC_ARRAY(rc_frozen, 1, struct rc_frozen, 0);

/* The loader sets these constants to the VM's addresses. */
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

static __always_inline struct rc_frozen *rc_pause_state(void)
{
	return rc_frozen_at(0);
}

/*
 * rc_signed_frame returns the frame in the packet and stores its key in *key, if the VM's virtual cluster signed the
 * frame. Otherwise it returns null.
 */
static __always_inline struct rc_frame *rc_signed_frame(struct __sk_buff *skb, struct rc_parsed *parsed,
							const struct rc_key **key)
{
	struct rc_frame *f;

	if (!rc_find_frame((void *)(long)skb->data, (void *)(long)skb->data_end, parsed) || parsed->tagged ||
	    parsed->transport != RC_UDP4 || parsed->payload != RC_FRAME_LEN)
		return 0;
	rc_pull(skb, RC_HEADER_UDP4 + RC_FRAME_LEN);
	f = (void *)(long)skb->data + RC_HEADER_UDP4;
	if ((void *)(f + 1) > (void *)(long)skb->data_end || f->h.magic != bpf_htonl(RC_MAGIC) || f->h.version != RC_WIRE_VERSION)
		return 0;
	*key = rc_find_key(f);
	return *key && rc_has_valid_tag(f, *key) ? f : 0;
}

/* rc_learn_lease records the length of the lease that a heartbeat grants to the VM. */
static __always_inline void rc_learn_lease(struct rc_frozen *pause, const struct rc_frame *f)
{
	if (f->h.kind == RC_BEAT)
		pause->lease_us = bpf_ntohl(f->ask.lease_us);
}

/*
 * rc_pause_allows reports whether a packet from the VM may pass, given the VM's recent pauses. It also learns the VM's
 * slot and lease duration from the VM's frames.
 */
static __always_inline bool rc_pause_allows(struct __sk_buff *skb)
{
	const struct ethhdr *eth = (void *)(long)skb->data;
	struct rc_frozen *pause = rc_pause_state();
	const struct rc_key *key;
	const struct rc_frame *f;
	struct rc_parsed parsed;

	if (!pause || (void *)(eth + 1) > (void *)(long)skb->data_end || eth->h_proto == bpf_htons(ETH_P_ARP))
		return true;
	f = rc_signed_frame(skb, &parsed, &key);
	if (!f)
		return bpf_ktime_get_boot_ns() >= pause->shut_until;
	if (!(f->h.flags & RC_FLAG_RELAY)) { /* A relayed frame may come from another member. */
		pause->slot = bpf_ntohs(f->h.from);
		pause->known = 1;
		rc_learn_lease(pause, f);
	}
	return true;
}

/* rc_answer_arp rewrites an ARP request for the VM's address into the reply, and reports whether it did. */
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

/* rc_answer_frozen implements rules.Frame.AnswerFrozen. */
static __always_inline bool rc_answer_frozen(struct rc_frame *f, __u16 slot)
{
	__u16 to = bpf_ntohs(f->h.to);

	if ((f->h.kind != RC_BEAT && f->h.kind != RC_PREPARE && f->h.kind != RC_PROBE) || (to != slot && to != RC_TO_ALL))
		return false;
	f->h.kind++; /* In enum rc_kind, each of these requests is followed by its reply. */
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
 * rc_answer_for_vm returns the TC action for a packet that is addressed to a paused VM. Frames that the host does not
 * answer are dropped, because they would be queued and then be out of date when the VM resumes.
 */
static __always_inline int rc_answer_for_vm(struct __sk_buff *skb, struct rc_frozen *pause, bool may_answer)
{
	const struct rc_key *key;
	struct rc_parsed parsed;
	struct rc_frame *f;

	rc_pull(skb, RC_HEADER_UDP4);
	if (may_answer && rc_answer_arp((void *)(long)skb->data, (void *)(long)skb->data_end))
		return bpf_redirect(skb->ifindex, BPF_F_INGRESS);
	f = rc_signed_frame(skb, &parsed, &key);
	if (!f)
		return TC_ACT_UNSPEC;
	rc_learn_lease(pause, f);
	if (!may_answer || !pause->known || !rc_answer_frozen(f, pause->slot))
		return TC_ACT_SHOT;
	rc_sign(f, key);
	rc_swap_addresses((void *)f - RC_HEADER_UDP4, (void *)(long)skb->data_end, &parsed, rc_fence_mac);
	return bpf_redirect(skb->ifindex, BPF_F_INGRESS);
}

#endif
