/* SPDX-License-Identifier: GPL-2.0-only OR BSD-2-Clause */
/*
 * The wire format of a frame. Every frame is 288 bytes long, big endian and naturally aligned. A request can therefore
 * be rewritten into its reply in place, without changing the IP and UDP length fields or the IPv4 header checksum.
 *
 * Over UDP, the frame is the datagram's payload. Over raw Ethernet, it follows the EtherType. Trailing bytes are an
 * error, because Ethernet does not pad frames of this size. Only a ping and its reply may be padded, with zeros.
 *
 * The tag is the SipHash-2-4 of the whole frame with the tag's own bytes set to zero, and is stored big endian. The
 * message words are read little endian, as SipHash specifies.
 */
#ifndef RC_WIRE_H
#define RC_WIRE_H

#include <linux/types.h>

#define RC_MAGIC 0x52434c31 /* "RCL1" */
#define RC_DATAGRAM_MAGIC 0x52434550 /* "RCEP", which begins a UDP packet for the daemon (plane.DatagramMagic) */
#define RC_WIRE_VERSION 1
#define RC_FRAME_LEN 288
#define RC_PADDED_LEN_MAX 9216 /* the greatest length of a ping with its padding */
#define RC_SLOTS 256
#define RC_TO_ALL 0xffff
#define RC_NO_UPPER 0xffffffffU

enum rc_kind {
	RC_BEAT = 1,
	RC_ECHO = 2,
	RC_PREPARE = 3,
	RC_PROMISE = 4,
	RC_PROBE = 5,
	RC_ANSWER = 6,
	RC_HAND_OVER = 7,
};

#define RC_FLAG_HAND_OVER 1
#define RC_FLAG_RELAY 2 /* The member in slot via relays the request and the reply. */
#define RC_FLAG_AWAY 4 /* This heartbeat is the last of its ballot, and stale lists the accused members. */
#define RC_FLAG_FROZEN 8 /* In this heartbeat, members that are stale and not heard are paused VMs. */
#define RC_FLAG_PING 16 /* This probe or probe reply tests the path, and belongs to no group. */
#define RC_HEALTH_ORPHANED 0x8000 /* The daemon has exited. */
#define RC_HEALTH_STAYS_IN 0x4000 /* The register can vote without the new roster (see rc_stays_in). */
#define RC_HEALTH_FROZEN 0x2000 /* A host is answering for its paused VM. */
#define RC_HEALTH_KERNEL 0x1000 /* in the reply to a ping: the BPF program answered, not the daemon */

struct rc_wire_header {
	__be32 magic;
	__u8 version;
	__u8 kind;
	__u8 level;
	__u8 flags;
	__be64 tag;
	__be64 cluster;
	__be32 instance;
	__be16 group;
	__be16 from;
	__be16 to;
	__u8 key;   /* the number of the signing key, 0 or 1 */
	__u8 zero;
	__be16 via; /* the relay's slot if RC_FLAG_RELAY is set, otherwise 0 */
	__be16 zero2;
	__be64 ballot;
	__be64 round;
	__be64 sent;
};

/* The body of a request: a heartbeat, prepare, probe or leadership transfer (RC_HAND_OVER). */
struct rc_wire_ask {
	__be64 seq;
	__be64 committed;
	__be64 digest;
	__be64 roster;
	__be64 epoch;
	union {
		__be64 prior;	     /* in a prepare request */
		__be64 epoch_digest; /* in a heartbeat */
	};
	__be32 interval_us;
	__be16 rounds;
	__be16 zero;
	__be32 lease_us;
	__be32 upper_us;
	__be64 new_members[4];
	__be64 old_members[4];
	__be64 heard1[4]; /* the members whose replies to the previous round the leader acknowledges */
	__be64 heard2[4]; /* the members whose replies to the round before that it acknowledges */
	__be64 stale[4];
};

/* The body of a reply: a heartbeat reply (RC_ECHO), promise or probe reply (RC_ANSWER). */
struct rc_wire_reply {
	__be64 incarnation;
	__be64 promised;
	__be64 accepted_ballot;
	__be64 accepted_seq;
	__be64 accepted_digest;
	__be64 accepted_roster;
	__be64 accepted_new[4];
	__be64 accepted_old[4];
	__be64 committed;
	__be64 roster;
	__be32 silence_us;
	__be32 agent_age_ms;
	__be16 health;
	__u8 wire_min;
	__u8 wire_max;
	__be16 below_generation;
	__be16 below_group;
	__be64 below_seq;
	__be64 below_digest;
	__be64 below_members[4];
	__be32 keys[2]; /* the IDs of the keys that the host holds, by key number */
	__be64 zero[3];
};

struct rc_frame {
	struct rc_wire_header h;
	union {
		struct rc_wire_ask ask;
		struct rc_wire_reply reply;
	};
};

_Static_assert(sizeof(struct rc_wire_header) == 64, "header");
_Static_assert(sizeof(struct rc_wire_ask) == 224, "ask");
_Static_assert(sizeof(struct rc_wire_reply) == 224, "reply");
_Static_assert(sizeof(struct rc_frame) == RC_FRAME_LEN, "frame");

#endif
