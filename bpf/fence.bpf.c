/* SPDX-License-Identifier: GPL-2.0-only OR BSD-2-Clause */
/*
 * The network fence of a VM. rc_fence runs on packets that the VM sends, and passes only untagged ARP and IPv4 packets
 * from the VM's own addresses, and its announcements (see vm/announce.h). If another host would restart the VM after
 * this host is removed from the view, the fence also drops everything once this host's lease has expired. It reads the
 * lease from the register that answers heartbeats.
 *
 * While the VM is paused, and for a while afterwards, only traffic that does not depend on a lease passes (see
 * vm/paused.h).
 */
#include <linux/bpf.h>
#include <linux/pkt_cls.h>

#include "vm/announce.h"
#include "vm/paused.h"

char _license[] SEC("license") = "Dual BSD/GPL";

/* The indexes of the counters in rc_fenced, which Go reads as fence.Counts. */
enum rc_fenced {
	RC_FENCE_PASSED,
	RC_FENCE_SPOOFED, /* The source address is not the VM's. */
	RC_FENCE_CLOSED,  /* The host's lease has expired. */
	RC_FENCE_FROZEN,  /* The VM was paused, so its own lease may have expired. */
	RC_FENCE_COUNTS,
};

RC_ARRAY(rc_fenced, RC_FENCE_COUNTS, __u64, 0);

/* The loader sets these constants. */
/* The host's incarnation when the VM was assigned to it, or 0 if the VM needs no lease. */
const volatile __u64 rc_fence_host;
const volatile __u16 rc_fence_generation; /* the generation of the host's group at that time */

/* rc_fence_open implements rules.Register.Valid. It takes no lock, because each word is meaningful on its own. */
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

/* rc_has_own_source reports whether a packet is IPv4 or ARP and has the VM's own source addresses. */
static __always_inline bool rc_has_own_source(const void *data, const void *data_end)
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
	__u32 counter = RC_FENCE_PASSED;
	__u64 *count;

	rc_pull(skb, RC_HEADER_UDP4);
	if (!rc_fence_open())
		counter = RC_FENCE_CLOSED;
	else if (rc_is_announcement(skb))
		counter = RC_FENCE_PASSED;
	else if (skb->vlan_present || !rc_has_own_source((void *)(long)skb->data, (void *)(long)skb->data_end))
		counter = RC_FENCE_SPOOFED;
	else if (!rc_pause_allows(skb))
		counter = RC_FENCE_FROZEN;
	count = rc_fenced_at(counter);
	if (count)
		__sync_fetch_and_add(count, 1);
	return counter == RC_FENCE_PASSED ? TC_ACT_UNSPEC : TC_ACT_SHOT;
}

/*
 * rc_stand_in runs on packets that the host sends to the VM, and answers for the VM while it is paused. Its replies
 * pass through the fence as if the VM had sent them, and so do the announcements that this host makes for the VM.
 */
SEC("tc")
int rc_stand_in(struct __sk_buff *skb)
{
	struct rc_frozen *pause = rc_pause_state();

	/* An announcement that arrived on an interface comes from another host's copy of the VM, and must not be repeated. */
	if (!skb->ingress_ifindex && rc_is_announcement(skb))
		return bpf_redirect(skb->ifindex, BPF_F_INGRESS);
	if (!pause || !pause->vouched_until)
		return TC_ACT_UNSPEC;
	return rc_answer_for_vm(skb, pause, rc_fence_open() && bpf_ktime_get_boot_ns() < pause->vouched_until);
}
