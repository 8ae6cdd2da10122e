/* SPDX-License-Identifier: GPL-2.0-only OR BSD-2-Clause */
/*
 * The heartbeat clock, which runs without any process. Two clock frames circulate on a private veth pair. A token
 * bucket on one end releases one frame per interval. At the other end, rc_tick sends the heartbeats that are due and
 * puts the frame back into the queue. There are two frames so that losing one does not stop the clock. When this node
 * no longer sends heartbeats, the frames are dropped.
 */
#ifndef RC_PACE_H
#define RC_PACE_H

#include <linux/if_ether.h>

#include "state/primitives.h"

/* Every packet on the veth pair has a mark that states its purpose. Clock frame n has the mark RC_CLOCK_MARK + n. */
#define RC_CLOCK_MARK 0x52434c00
#define RC_CLOCK_FRAMES 2

/* The mark of a frame that causes one extra tick, to send heartbeats that the daemon has just requested. */
#define RC_IMMEDIATE_MARK (RC_CLOCK_MARK + RC_CLOCK_FRAMES)

/* The daemon runs rc_tick on a frame with the mark RC_SEED_MARK + n to inject it with the mark RC_CLOCK_MARK + n. */
#define RC_SEED_MARK 0x52434d00

/* A frame that must go through the kernel's routing has the mark RC_ROUTE_MARK + its recipient's index in rc_peer. */
#define RC_ROUTE_MARK 0x52430000

/*
 * rc_marked_header is the Ethernet header of a packet on the veth pair. The mark is stored in the source address,
 * because a veth may clear a packet's metadata. RHEL 8 clears skb->mark even within one network namespace. The address
 * never reaches a network, because every packet gets a new Ethernet header before it is sent.
 */
struct rc_marked_header {
	__u8 dest[ETH_ALEN];
	__u16 prefix; /* RC_MARK_PREFIX */
	__u32 mark;
};

/* RC_MARK_PREFIX starts a multicast address, so no packet that the stack sends appears to have a mark. */
#define RC_MARK_PREFIX 0x5353

/* rc_set_mark stores the mark in the packet. */
static __always_inline void rc_set_mark(struct __sk_buff *skb, __u32 mark)
{
	struct rc_marked_header *h = (void *)(long)skb->data;

	if ((void *)(h + 1) <= (void *)(long)skb->data_end) {
		h->prefix = RC_MARK_PREFIX;
		h->mark = mark;
	}
}

/* rc_mark returns a packet's mark. The daemon's packets have it only in skb->mark. */
static __always_inline __u32 rc_mark(const struct __sk_buff *skb)
{
	const struct rc_marked_header *h = (void *)(long)skb->data;
	__u32 mark = skb->mark;

	barrier_var(mark); /* The verifier rejects one load instruction for both the context and the packet. */
	return (void *)(h + 1) <= (void *)(long)skb->data_end && h->prefix == RC_MARK_PREFIX ? h->mark : mark;
}

/*
 * rc_pace holds the settings and statistics of the clock, which serves all levels that this node leads. The daemon
 * writes the first four fields through mmap, and rc_tick writes the rest. Counters start when the map is created.
 */
struct rc_pace {
	__u64 interval_ns;               /* the time between ticks, set by the level with the shortest rounds */
	__u32 clock;                     /* the device whose queue holds the clock frames, or 0 */
	__u32 tick;                      /* the device where clock frames arrive, or 0 */
	__u32 headers[2];                /* the longest headers at level 0 and at higher levels, in bytes */
	__u32 cpu;                       /* the CPU that ran the last tick */
	__u32 zero;
	__u64 ticks;
	__u64 tick_at;                   /* the time of the last tick */
	__u64 frame_at[RC_CLOCK_FRAMES]; /* the time of each clock frame's last tick */
	__u64 late_ns;                   /* how much the last gap between ticks exceeded the interval */
	__u64 latest_ns;                 /* the maximum of late_ns since the clock started */
	__u64 hasty;                     /* consecutive clock frames that arrived much too early */
	__u64 beats[RC_LEVELS];          /* heartbeat rounds sent, by level */
	__u64 retries;                   /* retry frames, direct or relayed */
	__u64 routed;                    /* frames sent through the kernel's routing */
	__u64 unsent;                    /* frames that had no header or that the device rejected */
	__u64 strange;                   /* packets dropped because they were not clock frames */
};

RC_ARRAY(rc_pace, 1, struct rc_pace, RC_MMAPABLE);

/* rc_count increments a counter of rc_pace. An immediate tick can run on another CPU during a regular one. */
static __always_inline void rc_count(__u64 *counter)
{
	__sync_fetch_and_add(counter, 1);
}

/*
 * rc_tick_too_early reports whether a clock frame follows right behind the previous one. Such frames were usually
 * delayed together, and go back into the queue.
 */
static __always_inline bool rc_tick_too_early(struct rc_pace *p, __u64 now)
{
	if (p->tick_at && now - p->tick_at < p->interval_ns / 8) {
		p->hasty++;
		return true;
	}
	p->hasty = 0;
	return false;
}

/*
 * rc_queue_missing reports whether more frames arrived early in a row than a delay can explain, which means that the
 * token bucket was removed. The frames must then be dropped, or they would circulate as fast as the CPU allows.
 */
static __always_inline bool rc_queue_missing(const struct rc_pace *p)
{
	return p->hasty > 2 * RC_CLOCK_FRAMES;
}

/* rc_record_tick updates the clock's statistics. */
static __always_inline void rc_record_tick(struct rc_pace *p, __u32 number, __u64 now)
{
	__u64 gap = now - p->tick_at;
	bool started = !p->tick_at || gap > 2 * RC_CLOCK_FRAMES * p->interval_ns;

	p->late_ns = !started && gap > p->interval_ns ? gap - p->interval_ns : 0;
	if (started || p->late_ns > p->latest_ns)
		p->latest_ns = p->late_ns;
	p->cpu = bpf_get_smp_processor_id();
	p->frame_at[number & (RC_CLOCK_FRAMES - 1)] = now;
	p->tick_at = now;
	p->ticks++;
}

#endif
