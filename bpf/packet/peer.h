/* SPDX-License-Identifier: GPL-2.0-only OR BSD-2-Clause */
/*
 * Addresses outgoing frames. The daemon prepares the headers for each slot in rc_peer, so this code needs no knowledge
 * of routes or neighbors.
 */
#ifndef RC_PEER_H
#define RC_PEER_H

#include "packet/parse.h"

/*
 * rc_peer holds all the headers that precede a frame for one slot on one rail. The IPv4 header checksum does not depend
 * on the frame, and the UDP checksum over IPv4 is zero. Over IPv6, the UDP checksum is computed from sum and the
 * frame's own sum.
 *
 * Updates are not atomic. A frame that is sent with a partly updated header is misaddressed, and its receiver drops it.
 */
struct rc_peer {
	__u32 ifindex;               /* the outgoing device */
	enum rc_transport transport; /* 0 if the slot is empty or its address is not known yet */
	__u32 length;                /* the length of the headers, in bytes */
	__u32 sum;                   /* the sum of the checksummed words that precede the frame */
	__u64 header[8];             /* the headers in wire format */
};

/* Written by the daemon, and indexed by (level * 256 + slot) * 4 + rail. */
RC_ARRAY(rc_peer, RC_LEVELS *RC_SLOTS *RC_RAILS, struct rc_peer, 0);

/* rc_find_peer returns null for an index out of range. If the slot is empty or unreachable, the entry has length 0. */
static __always_inline const struct rc_peer *rc_find_peer(__u32 level, __u32 slot, __u32 rail)
{
	if (level >= RC_LEVELS || slot >= RC_SLOTS || rail >= RC_RAILS)
		return 0;
	return rc_peer_at((level * RC_SLOTS + slot) * RC_RAILS + rail);
}

/* rc_has_next_hop reports whether the header has a destination MAC address. A UDP header may lack one. */
static __always_inline bool rc_has_next_hop(const struct rc_peer *p)
{
	return p->header[0] << 16; /* the first six bytes */
}

/*
 * rc_via_gateway reports whether the slot is reached through a gateway. The flag is the last byte of the header array,
 * which no header uses. Heartbeats to such a slot go through the kernel's routing, because one stale gateway address
 * would cut off every slot behind it. If no member answers a round, none counts as silent and none gets a retry.
 */
static __always_inline bool rc_via_gateway(const struct rc_peer *p)
{
	return p->header[7] >> 56;
}

_Static_assert(RC_HEADERS_MAX < sizeof(((struct rc_peer *)0)->header), "the last byte is free for rc_via_gateway");

/* rc_frame_sum returns the sum that rc_address needs. The frame must be final. */
static __always_inline __u32 rc_frame_sum(struct rc_frame *f)
{
	return bpf_csum_diff(0, 0, (__be32 *)f, RC_FRAME_LEN, 0);
}

/*
 * rc_address writes the peer's headers to the start of the packet, in which the frame must start at offset p->length.
 * sum is the frame's sum. It returns false if the peer is unknown or the packet is too short.
 *
 * The barriers keep the compiler from merging the last stores of the branches, away from their bounds checks.
 */
static __always_inline bool rc_address(void *data, const void *data_end, const struct rc_peer *p, __u32 sum)
{
	const __u64 *from = p->header;
	__u64 *to = data;

	if (p->transport == RC_ETHER) {
		if (data + ETH_HLEN > data_end)
			return false;
		to[0] = from[0];
		*(__u32 *)&to[1] = *(const __u32 *)&from[1];
		*(__u16 *)(data + 12) = *((const __u16 *)from + 6);
		barrier();
	} else if (p->transport == RC_UDP4) {
		if (data + RC_HEADER_UDP4 > data_end)
			return false;
#pragma unroll
		for (int i = 0; i < RC_HEADER_UDP4 / 8; i++)
			to[i] = from[i];
		*(__u16 *)(data + RC_HEADER_UDP4 - 2) = 0; /* no checksum over IPv4 */
		barrier();
	} else if (p->transport == RC_UDP6) {
		if (data + RC_HEADER_UDP6 > data_end)
			return false;
#pragma unroll
		for (int i = 0; i < RC_HEADER_UDP6 / 8; i++)
			to[i] = from[i];
		*(__u32 *)&to[7] = *(const __u32 *)&from[7];
		*(__u16 *)(data + RC_HEADER_UDP6 - 2) = rc_fold((__u64)p->sum + sum);
	} else {
		return false;
	}
	return true;
}

#endif
