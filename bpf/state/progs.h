/* SPDX-License-Identifier: GPL-2.0-only OR BSD-2-Clause */
/*
 * The program arrays for tail calls. The daemon writes their entries, so an upgrade replaces programs without
 * reattaching anything to the device.
 */
#ifndef RC_PROGS_H
#define RC_PROGS_H

#include <linux/bpf.h>
#include <bpf/bpf_helpers.h>

/* RC_PROGS declares a program array with a single entry. */
#define RC_PROGS(name_)                                                                        \
	struct {                                                                               \
		__uint(type, BPF_MAP_TYPE_PROG_ARRAY);                                         \
		__uint(max_entries, 1);                                                        \
		__type(key, __u32);                                                            \
		__type(value, __u32);                                                          \
	} name_ SEC(".maps")

/* The targets of the entry programs: rc_xdp_enter and rc_tc_enter. */
RC_PROGS(rc_xdp_progs);
RC_PROGS(rc_tc_progs);

/*
 * The frame logic: rc_xdp_serve and rc_tc_serve. The two agent arrays are never pinned, and only the daemon holds their
 * descriptors, so the kernel empties them when the daemon exits. The logic arrays are pinned and serve as the fallback.
 */
RC_PROGS(rc_xdp_agent);
RC_PROGS(rc_tc_agent);
RC_PROGS(rc_xdp_logic);
RC_PROGS(rc_tc_logic);

/* rc_orphaned passes one flag across the tail call: whether the daemon had exited when the current packet arrived. */
struct {
	__uint(type, BPF_MAP_TYPE_PERCPU_ARRAY);
	__uint(max_entries, 1);
	__type(key, __u32);
	__type(value, __u32);
} rc_orphaned SEC(".maps");
RC_LOOKUP(rc_orphaned, __u32)

#endif
