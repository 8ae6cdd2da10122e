/* SPDX-License-Identifier: GPL-2.0-only OR BSD-2-Clause */
/*
 * The BPF maps and their value types. Each struct has the same layout as the Go type that its comment names, and the Go
 * type documents the fields. A test in dataplane/kernel compares the layouts. Numbers are in host byte order, and times
 * are CLOCK_BOOTTIME in nanoseconds.
 *
 * Do not rename these structs or their members. The names are part of the layout hash by which a daemon recognizes
 * pinned maps, and registers are migrated between layouts by field name. They use these words:
 *   - agent: the daemon. A register is "orphaned" if the daemon has exited.
 *   - ask, beat, echo, answer: a request, a heartbeat, a heartbeat reply and a probe reply.
 *   - away: the leader has resigned because its daemon is unresponsive.
 *   - below, upper: the group at the level below, and the lease of the level above.
 *   - outbid, strayed: a member has promised a higher ballot.
 *
 * Every level above 0 has two registers, one for the slot of a group's leader and one for a seat (a voting slot). A
 * register's index is level * 2 + (level > 0 && slot >= 248).
 *
 * A struct that starts with `version` is protected by a sequence lock. The BPF programs write it under rc_lock[level],
 * and version is odd during the write. A reader that uses mmap copies the struct, and retries if version was odd or has
 * changed. Fields marked "written by the daemon" are each updated with a single store that does not change version.
 *
 * A register has a second sequence lock, the minor version, and each write takes one of the two (see rc_version_for).
 */
#ifndef RC_MAPS_H
#define RC_MAPS_H

#include <linux/bpf.h>
#include <stdbool.h>
#include <bpf/bpf_endian.h>
#include <bpf/bpf_helpers.h>

#include "packet/wire.h"

#define RC_LEVELS 4
#define RC_REGISTERS (RC_LEVELS * 2)
#define RC_FIRST_SEAT 248
#define RC_HELD_ROSTERS 4
#define RC_RAILS 4
#define RC_NO_RAIL RC_RAILS /* the rail number of a frame that this host delivers to itself */
#define RC_KEYS 2
#define RC_FOREVER (~0ULL)
#define RC_NO_AGENT 0xffffffffU

/* rules.Reason: the outcome of processing a frame. */
enum rc_reason {
	RC_NONE,
	RC_BEAT_TAKEN,
	RC_PROMISED,
	RC_PROBE_ANSWERED,
	RC_HAND_OVER_TAKEN,
	RC_ECHO_TAKEN,
	RC_PROMISE_TAKEN,
	RC_ANSWER_TAKEN,
	RC_ROSTER_MISSING,
	RC_OLD_BALLOT,
	RC_REFUSED,
	RC_OLD_ROUND,
	RC_OUT,
	RC_NOT_MEMBER,
	RC_FROZEN,
	RC_BAD_LENGTH,
	RC_BAD_VERSION,
	RC_BAD_KIND,
	RC_UNKNOWN_KEY,
	RC_BAD_TAG,
	RC_BAD_CLUSTER,
	RC_BAD_INSTANCE,
	RC_HIGHER_INSTANCE,
	RC_BAD_DESTINATION,
	RC_BAD_SLOT,
	RC_NOT_ASKING,
	RC_STALE,
	RC_REPLAYED,
	RC_STRANGER,
	RC_VLAN_TAGGED,
	RC_BEAT_REPEATED,
	RC_RELAYED,
	RC_NO_WAY,
	RC_ECHO_REPEATED,
	RC_RELAYED_ECHO,
	RC_REASONS,
};

/* rules.RegisterState */
enum rc_state {
	RC_STATE_VACANT = 0,
	RC_STATE_JOINING = 1,
	RC_STATE_MEMBER = 2,
	RC_STATE_OUT = 3,
	RC_STATE_FROZEN = 4,
};

/* rules.Wake: a bit set of reasons to wake the daemon. */
enum rc_wake {
	RC_WAKE_COMMITTED = 1,
	RC_WAKE_REMOVED = 2,
	RC_WAKE_ROSTER = 4,
	RC_WAKE_QUORUM = 8,
	RC_WAKE_PROMISE = 16,
	RC_WAKE_OUTBID = 32,
	RC_WAKE_SILENT = 64,
	RC_WAKE_HAND_OVER = 128,
	RC_WAKE_INSTANCE = 256,
	RC_WAKE_REPORT = 512,
	RC_WAKE_ROUNDS = 1024,
	RC_WAKE_AWAY = 2048,
	RC_WAKE_NEWS = 4096,
};

/* rules.Bitmap: a set of slots, in which slot s is bit s % 64 of word s / 64. */
struct rc_bitmap {
	__u64 word[4];
};

/* rules.Proposal */
struct rc_proposal {
	__u64 ballot;
	__u64 seq;
	__u64 digest;
	__u64 roster;
	struct rc_bitmap new_members;
	struct rc_bitmap old_members;
};

/* rules.Commit */
struct rc_commit {
	__u64 ballot;
	__u64 seq;
	__u64 digest;
	__u64 roster;
	struct rc_bitmap members;
};

/* rules.Report */
struct rc_report {
	__u64 seq;
	__u64 digest;
	struct rc_bitmap members;
	__u16 generation;
	__u16 group;
	__u32 zero;
};

/* rules.Replied */
struct rc_echoed {
	__u64 round;
	__u64 at;
};

/* rules.Register: the Paxos acceptor state of this node in one group. */
struct rc_group {
	__u32 version;
	enum rc_state state;
	__u64 cluster;
	__u64 incarnation;
	__u32 instance;
	__u16 group;
	__u16 slot;
	__u8 level;
	__u8 key;            /* the number of the key that signs requests */
	__u8 newest;         /* the number of the newest key that this host holds */
	__u8 zero[5];        /* The last four bytes are the minor version. Naming them would change the layout hash. */
	__u32 keys[RC_KEYS]; /* the IDs of the keys that this host holds, or 0 */
	__u64 rosters[RC_HELD_ROSTERS];

	__u64 promised;
	struct rc_proposal accepted;
	struct rc_commit committed;
	__u64 epoch;
	__u64 epoch_digest;

	__u64 beat_ballot;
	__u64 beat_round;
	__u64 beat_at;
	__u64 beat_rails[RC_RAILS]; /* for each rail, the last round whose heartbeat arrived on it */
	struct rc_echoed echoed[2];
	__u64 lease_until;
	__u64 upper_until;
	struct rc_report below;

	__u32 interval_us;
	__u32 lease_us;
	__u32 rounds;
	__u32 silence_us;
	struct rc_bitmap heard;
	struct rc_bitmap stale;
	struct rc_bitmap accused;
	__u32 away;
	__u32 frozen;

	__u64 agent_at; /* written by the daemon */
	__u32 health;   /* written by the daemon; a rules.DaemonHealth */
	__u32 orphaned; /* 1 if the daemon had exited when the last frame arrived */
};

/* rules.Heartbeats: the content of a leader's heartbeats, and the parameters of its failure detection. */
struct rc_beats {
	__u64 committed;
	__u64 digest;
	__u64 roster;
	__u64 epoch;
	__u64 epoch_digest;
	__u64 grace_ns;
	__u64 tell;                /* the last round in which heartbeats also go to the parted members */
	struct rc_bitmap parted;   /* members that were removed recently */
	struct rc_bitmap withheld; /* members whose leases are not extended */
	struct rc_bitmap kin;      /* the slots on the leader's own host */
	__u64 calm_until;          /* the time by which all leases from earlier leaders have expired */
	__u64 began;               /* the seq of the first view if this leader bootstrapped it, or 0 */
	__u32 interval_us;
	__u32 lease_us;
	__u32 rounds;
	__u32 stale_ms;
	__u32 patience;            /* the number of rounds for which work may wait for the daemon */
	__u32 upper;
	__u8 key;
	__u8 zero[7];
};

/* rules.Heard: the reply history of one slot. */
struct rc_heard {
	__u64 round;
	__u64 answered;
	__u64 in_time;
	__u64 entered;
	__u64 rails[RC_RAILS]; /* for each rail, the highest round that was answered on it */
	__u64 echo_at;
	__u64 answer_at;
	__u32 agent_age_ms;
	__u32 strayed;
};

/*
 * rules.Asking, followed by the reply history of every slot. They share one map value because the sweep reads all
 * members under the lock, where it cannot look up a map.
 */
struct rc_tally {
	__u32 version;
	__u32 preparing;
	__u64 ballot;
	__u64 seq;
	struct rc_bitmap new_members;
	struct rc_bitmap old_members;
	__u64 window_ns;
	__u64 round;
	__u64 outbid;
	struct rc_bitmap votes;
	struct rc_bitmap promises;
	__u64 proposed;
	__u64 latest;
	__u64 quorate;

	struct rc_beats beats;
	__u32 beating;
	__u32 ordered;             /* 1 if the daemon has requested an immediate heartbeat */
	__u32 away;
	__u32 zero;
	__u64 due_at;
	struct rc_bitmap suspects;
	struct rc_bitmap fallen;   /* members that missed enough rounds to be removed */
	__u64 quorum_at;
	__u64 attended;            /* the last round in which no work was waiting for the daemon */
	__u64 report_at;
	struct rc_bitmap relayed;
	struct rc_bitmap doubtful; /* members to which the last heartbeat is sent again */
	struct rc_bitmap helpers;  /* members that relay those retries */
	struct rc_bitmap frozen;
	__u64 counted;
	__u64 counted_at;
	__u64 sent_at[64];

	struct rc_heard heard[RC_SLOTS];
};

/* view.State. It is defined here so that tools that dump rc_member can show the names. */
enum rc_node_state {
	RC_NODE_UNKNOWN,
	RC_NODE_ALIVE,
	RC_NODE_STALE,
	RC_NODE_SUSPECT,
	RC_NODE_JOINING,
	RC_NODE_GONE,
	RC_NODE_LEFT,
	RC_NODE_PLANNED,
	RC_NODE_ABSENT,
	RC_NODE_QUARANTINED,
	RC_NODE_PROBATION,
	RC_NODE_FROZEN,
	RC_NODE_STATES,
};

/* rules.Member: the content of a member's latest reply. */
struct rc_member {
	__u32 version;
	enum rc_node_state state; /* written by the daemon */
	__u64 expected;           /* written by the daemon */
	__u64 round;
	__u64 echo_at;
	__u64 promised;
	struct rc_proposal accepted;
	__u64 committed;
	__u64 roster;
	__u64 rtt_ns;
	__u32 silence_us;
	__u32 agent_age_ms;
	__u16 health;
	__u8 wire_min;
	__u8 wire_max;
	__u32 zero;
	struct rc_report below;
	__u32 keys[RC_KEYS];
	char name[64];            /* written by the daemon */
};

struct rc_lock {
	struct bpf_spin_lock lock;
};

struct rc_timer {
	struct bpf_timer timer;
	__u64 told; /* the beat_at for which the daemon was last notified of silence */
};

/* rc_event is a ring buffer record that wakes the daemon, which reads the details from the register and the tally. */
struct rc_event {
	__u32 wake;  /* bits of enum rc_wake */
	__u32 place; /* the index in rc_group of the register (or its level's tally) concerned */
	__u64 at;
	__u64 ballot;
	__u64 seq;
};

/* rc_key holds a SipHash key as two little-endian words. */
struct rc_key {
	__u64 k0;
	__u64 k1;
	__u32 present;
	__u32 zero;
};

/* The transports on which this host accepts frames. */
enum rc_transport {
	RC_ETHER = 1,
	RC_UDP4 = 2,
	RC_UDP6 = 4,
};

/* rc_host holds this host's addresses on one rail. Frames for any other address are not for this host. */
struct rc_host {
	__u8 mac[6];
	__u8 group_mac[6];
	__u32 transports; /* bits of enum rc_transport, or 0 if the rail is absent */
	__u8 ip4[4];
	__u8 ip6[16];
	__u32 device;       /* the index of the rail's device */
	__u32 is_ip_device; /* 1 if the device has no Ethernet header (see packet/link.h) */
};

#define RC_MMAPABLE 1024 /* BPF_F_MMAPABLE */

/*
 * RC_LOOKUP defines NAME_at(index), the only function that looks up the map NAME. The verifier copies the whole program
 * for each lookup instruction, which takes longer than following a call.
 */
#define RC_LOOKUP(name_, value_)                                                               \
	static __attribute__((noinline, unused)) value_ *name_##_at(__u32 index)               \
	{                                                                                      \
		return bpf_map_lookup_elem(&name_, &index);                                    \
	}

#define RC_ARRAY(name_, count_, value_, flags_)                                                \
	struct {                                                                               \
		__uint(type, BPF_MAP_TYPE_ARRAY);                                              \
		__uint(max_entries, count_);                                                   \
		__uint(map_flags, flags_);                                                     \
		__type(key, __u32);                                                            \
		__type(value, value_);                                                         \
	} name_ SEC(".maps");                                                                  \
	RC_LOOKUP(name_, value_)

RC_ARRAY(rc_group, RC_REGISTERS, struct rc_group, RC_MMAPABLE);
RC_ARRAY(rc_tally, RC_LEVELS, struct rc_tally, RC_MMAPABLE);
RC_ARRAY(rc_member, RC_LEVELS *RC_SLOTS, struct rc_member, RC_MMAPABLE); /* indexed by level * 256 + slot */
RC_ARRAY(rc_lock, RC_LEVELS, struct rc_lock, 0);
RC_ARRAY(rc_latest, RC_LEVELS, __u64, 0);	      /* the time of each lock's last holder; see rc_lock_level */
RC_ARRAY(rc_timer, RC_REGISTERS, struct rc_timer, 0); /* pinned, so that timers outlive the daemon */
RC_ARRAY(rc_stats, RC_REASONS, __u64, 0);	      /* frame counts, by enum rc_reason */
RC_ARRAY(rc_key, RC_KEYS, struct rc_key, 0);	      /* written by the daemon; never pinned */
RC_ARRAY(rc_host, RC_RAILS, struct rc_host, 0);       /* written by the daemon; by rail; any entry may be empty */
RC_ARRAY(rc_clock, 1, __u64, 0);		      /* the fake time, in tests */

/* rc_view is unused, and the loader never creates it. The daemon publishes views in sealed memory instead. */
struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, 1);
	__uint(map_flags, RC_MMAPABLE);
	__uint(key_size, 4);
	__uint(value_size, 8);
} rc_view SEC(".maps");

struct {
	__uint(type, BPF_MAP_TYPE_RINGBUF);
	__uint(max_entries, 64 * 1024);
} rc_events SEC(".maps");

#endif
