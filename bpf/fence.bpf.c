/* SPDX-License-Identifier: GPL-2.0-only OR BSD-2-Clause */
/*
 * The fence of a virtual machine. It sits where the host takes in what the machine sends, and lets pass what comes from
 * the machine's own addresses: ARP and IPv4, untagged. Where another host would start the machine once this one is
 * out of the view, it closes for good when the host's lease ends, by the register that answers beats.
 *
 * While the machine is paused, and for a while after, only what has nothing to do with a lease passes (frozen.h).
 */
#include <linux/bpf.h>
#include <linux/pkt_cls.h>

#include "vm/paused.h"

char _license[] SEC("license") = "Dual BSD/GPL";

/* fence.Counts */
enum rc_fenced {
	RC_FENCE_PASSED,
	RC_FENCE_STRANGE, /* not from the machine's own addresses */
	RC_FENCE_CLOSED,  /* the host's lease has ended */
	RC_FENCE_FROZEN,  /* the machine was paused, and its own lease may have ended since */
	RC_FENCE_COUNTS,
};

RC_ARRAY(rc_fenced, RC_FENCE_COUNTS, __u64, 0);

/* Set before the program is loaded. */
const volatile __u64 rc_fence_host;	  /* incarnation under which this host was given the machine; 0: no lease needed */
const volatile __u16 rc_fence_generation; /* of its group then */

/* rules.Register.Valid, of a register that frames may be changing: each word counts for itself. */
static __always_inline bool rc_fence_open(void)
{
	const volatile struct rc_group *r;
	__u64 now;

	if (!rc_fence_host)
		return true;
	r = rc_group_at(0);
	now = bpf_ktime_get_boot_ns();
	return r && r->state == RC_STATE_MEMBER && now < r->lease_until && now < r->upper_until &&
	       r->incarnation == rc_fence_host && r->committed.ballot >> 48 == rc_fence_generation;
}

static __always_inline bool rc_is_own(const void *data, const void *data_end)
{
	const struct ethhdr *eth = data;
	const struct rc_arp *arp = (const void *)(eth + 1);
	const struct iphdr *ip = (const void *)(eth + 1);

	if ((const void *)(eth + 1) > data_end || !rc_is_own_mac(eth->h_source))
		return false;
	switch (eth->h_proto) {
	case bpf_htons(ETH_P_IP):
		return (const void *)(ip + 1) <= data_end && rc_is_own_ip((const __u8 *)&ip->saddr);
	case bpf_htons(ETH_P_ARP):
		return (const void *)(arp + 1) <= data_end && rc_is_own_mac(arp->from_mac) && rc_is_own_ip(arp->from_ip);
	default:
		return false;
	}
}

SEC("tc")
int rc_fence(struct __sk_buff *skb)
{
	__u32 what = RC_FENCE_PASSED;
	__u64 *count;

	rc_pull(skb, RC_HEADER_UDP4);
	if (!rc_fence_open())
		what = RC_FENCE_CLOSED;
	else if (skb->vlan_present || !rc_is_own((void *)(long)skb->data, (void *)(long)skb->data_end))
		what = RC_FENCE_STRANGE;
	else if (!rc_thawed(skb))
		what = RC_FENCE_FROZEN;
	count = rc_fenced_at(what);
	if (count)
		__sync_fetch_and_add(count, 1);
	return what == RC_FENCE_PASSED ? TC_ACT_UNSPEC : TC_ACT_SHOT;
}

/* Sits where the host hands the machine what is for it. What it answers passes the fence, as if the machine had. */
SEC("tc")
int rc_stand_in(struct __sk_buff *skb)
{
	struct rc_frozen *is = rc_is_frozen();

	if (!is || !is->vouched_until)
		return TC_ACT_UNSPEC;
	return rc_answer_for_machine(skb, is, rc_fence_open() && bpf_ktime_get_boot_ns() < is->vouched_until);
}
