/* SPDX-License-Identifier: GPL-2.0-only OR BSD-2-Clause */
/*
 * The operations that the daemon asks the BPF program to execute. The structs have the same layout as their
 * counterparts in the Go packages rules and kernel.
 */
#ifndef RC_OPERATION_H
#define RC_OPERATION_H

#include "state/maps.h"

/* rules.OperationKind */
enum rc_command_kind {
	RC_COMMAND_VACATE = 1,
	RC_COMMAND_JOIN = 2,
	RC_COMMAND_HOLD = 3,
	RC_COMMAND_ASK = 4,
	RC_COMMAND_KEYS = 5,
	RC_COMMAND_REPORT = 6,
	RC_COMMAND_BEAT = 7,
};

/* rules.Operation */
struct rc_command {
	enum rc_command_kind kind;
	__u32 preparing;
	__u32 now;
	__u32 zero3;
	__u64 cluster;
	__u64 incarnation;
	__u32 instance;
	__u16 group;
	__u16 slot;
	__u8 level;
	__u8 seat; /* Both level and seat are also in struct rc_op_header. */
	__u8 key;
	__u8 newest;
	__u8 zero[4];
	__u32 keys[RC_KEYS];
	__u64 ballot;
	__u64 seq;
	__u64 window_ns;
	struct rc_bitmap new_members;
	struct rc_bitmap old_members;
	__u64 rosters[RC_HELD_ROSTERS];
	struct rc_report below;
	struct rc_beats beats;
	struct rc_bitmap silent;
	struct rc_bitmap stale;
	__u64 since;
};

/*
 * To execute an operation, the daemon runs a program with BPF_PROG_TEST_RUN on a packet that starts with struct
 * rc_op_header. rc_control executes RC_OP_COMMAND, rc_watch executes RC_OP_WATCH, and rc_tick executes the other two.
 * The program writes its results into the packet, and returns with rc_finish_operation.
 */
enum rc_op {
	/* Applies the struct rc_command that follows the header (rules.Apply). */
	RC_OP_COMMAND = 1,
	/*
	 * Delivers a request locally (rules.Deliver). The header is followed by a frame in wire format and RC_FRAME_LEN
	 * bytes of scratch space. The program timestamps the frame, passes it to the local register, counts the reply in
	 * the local tally, and signs the frame with the key that the frame names. The frame is then ready to send.
	 */
	RC_OP_DELIVER = 2,
	/*
	 * Starts or restarts the silence timer with this program's callback. Nothing follows the header. The daemon uses it
	 * after a join, and after it adopts pinned maps with newly loaded programs. It is a separate operation because the
	 * kernel may refuse temporarily, in which case the daemon retries.
	 */
	RC_OP_WATCH = 3,
	/*
	 * Builds and signs the next heartbeat if one is due or was requested (rules.Tally.Heartbeat). The header is followed by
	 * 2 * RC_FRAME_LEN bytes of scratch space. If `sent` is 1 on return, the heartbeat follows the header and is ready
	 * to send to the slots in `to`.
	 */
	RC_OP_BEAT = 4,
};

struct rc_op_header {
	enum rc_op op;
	__u32 level;
	__u32 seat;            /* 1 selects the register of a seat */
	enum rc_reason reason; /* output: the outcome of the frame */
	__u32 wake;            /* output: bits of enum rc_wake */
	__u32 sent;            /* output: 1 if there is a heartbeat to send */
	struct rc_bitmap to;   /* output: the recipients, including this node */
};

/*
 * rc_result holds the result of the last operation that succeeded, for the daemon to read through mmap. The system
 * call may not return it: if a signal is pending, some kernels run the program and then return only EINTR.
 */
struct rc_result {
	__u64 operations; /* the number of operations that have succeeded */
	struct rc_op_header header;
	struct rc_frame frame;
};

RC_ARRAY(rc_result, 1, struct rc_result, RC_MMAPABLE);

/*
 * rc_finish_operation returns the program's result, which is 0 on success and -1 on failure. On success, it saves the
 * header and the given number of bytes of the frame in rc_result.
 */
static __always_inline int rc_finish_operation(struct __sk_buff *skb, bool succeeded, __u32 frame_length)
{
	struct rc_result *result = rc_result_at(0);

	if (!succeeded || !result || bpf_skb_load_bytes(skb, 0, &result->header, sizeof(result->header) + frame_length))
		return -1;
	result->operations++;
	return 0;
}

#endif
