/* SPDX-License-Identifier: GPL-2.0-only OR BSD-2-Clause */
/*
 * The frame logic: validates a received frame, applies it to the register or the tally, prepares the reply and counts
 * the outcome in rc_stats. XDP and TC share this code.
 *
 * The packet is not modified until the frame has passed every check. A modified packet is either sent or dropped, and
 * never passed to the stack.
 */
#ifndef RC_SERVE_H
#define RC_SERVE_H

#include "packet/datagram.h"
#include "packet/parse.h"
#include "packet/ping.h"
#include "state/progs.h"
#include "follower/register.h"
#include "follower/relay.h"
#include "packet/siphash.h"
#include "leader/replies/tally.h"

enum rc_verdict {
	RC_PASS,
	RC_DROP,
	RC_SEND,
};

static __always_inline void rc_count_frame(enum rc_reason reason)
{
	__u64 *frames = rc_stats_at(reason);

	if (frames)
		__sync_fetch_and_add(frames, 1);
}

/*
 * rc_wake_daemon queues an event. It is not inlined, so that the object's BTF describes struct rc_event for the tests.
 */
static __attribute__((noinline)) void rc_wake_daemon(struct rc_event *event)
{
	bpf_ringbuf_output(&rc_events, event, sizeof(*event), BPF_RB_FORCE_WAKEUP);
}

/* rc_level_state points to all state of a level that a frame can affect. It is looked up before the lock is taken. */
struct rc_level_state {
	struct rc_lock *lock;
	__u64 *latest;
	struct rc_group *group;
	struct rc_tally *tally;
	struct rc_member *member; /* the sender of a reply, or null if the slot is out of range */
};

/* rc_look_up fills in the state, and returns false if the level does not exist. */
static __always_inline bool rc_look_up(__u32 level, bool seat, __u32 slot, struct rc_level_state *ls)
{
	if (level >= RC_LEVELS)
		return false;
	ls->lock = rc_lock_at(level);
	ls->latest = rc_latest_at(level);
	ls->tally = rc_tally_at(level);
	ls->group = rc_group_at(level * 2 + seat);
	ls->member = slot < RC_SLOTS ? rc_member_at(level * RC_SLOTS + slot) : 0;
	return ls->lock && ls->latest && ls->tally && ls->group;
}

/*
 * rc_lock_level takes the level's lock, and returns the time that the rules must use, which never goes backward.
 *
 * The verifier allows no call under the lock, so the caller has read now earlier, and other CPUs may have overtaken it.
 * An outdated time would move a member's last reply into the past, so that the member is removed while its lease runs.
 * It would also overstate what remains of an upper lease. The last holder's time is then correct for this caller too,
 * because it lies between the caller's reading and the present.
 */
static __always_inline __u64 rc_lock_level(const struct rc_level_state *ls, __u64 now)
{
	__u64 ahead;

	bpf_spin_lock(&ls->lock->lock);
	ahead = now - *ls->latest;
	*ls->latest += ahead & ~rc_negative_mask(ahead);
	return *ls->latest;
}

static __always_inline void rc_set_daemon_exited(__u32 orphaned)
{
	__u32 *flag = rc_orphaned_at(0);

	if (flag)
		*flag = orphaned;
}

static __always_inline __u32 rc_daemon_exited(void)
{
	__u32 *flag = rc_orphaned_at(0);

	return flag ? *flag : 0;
}

static __always_inline bool rc_is_seat(__u32 level, __u32 slot)
{
	return level > 0 && slot >= RC_FIRST_SEAT && slot < RC_SLOTS;
}

/* rc_relay handles a frame with RC_FLAG_RELAY. It returns false if this node is not the frame's relay. */
static __always_inline bool rc_relay(struct rc_frame *f, struct rc_outcome *o)
{
	__u32 level = f->h.level, requester = rc_requester(f);
	struct rc_level_state ls;
	struct rc_relay *x = 0;
	bool is_relay;

	if (!rc_look_up(level, rc_is_seat(level, bpf_ntohs(f->h.via)), RC_TO_ALL, &ls))
		return false;
	if (requester < RC_SLOTS)
		x = rc_relays_at(level * RC_SLOTS + requester);
	bpf_spin_lock(&ls.lock->lock);
	is_relay = rc_is_relay_for(ls.group, f);
	if (is_relay)
		rc_relay_frame(ls.group, x, f, o);
	bpf_spin_unlock(&ls.lock->lock);
	return is_relay;
}

/* rc_apply processes a well-formed, authenticated frame. */
static __always_inline void rc_apply(struct rc_frame *f, __u64 now, __u32 rail, struct rc_outcome *o)
{
	__u32 level = f->h.level, from = bpf_ntohs(f->h.from);
	bool answer = rc_is_reply(f->h.kind), seat = rc_is_seat(level, bpf_ntohs(f->h.to));
	struct rc_event event = { .place = level * 2 + seat, .at = now, .ballot = bpf_be64_to_cpu(f->h.ballot) };
	__u32 orphaned = rc_daemon_exited();
	struct rc_level_state ls;

	if (rc_is_ping(f, RC_PROBE)) {
		rc_answer_ping(f, RC_HEALTH_KERNEL | (orphaned ? RC_HEALTH_ORPHANED : 0));
		o->reason = RC_PROBE_ANSWERED;
		o->reply = true;
		return;
	}
	if (f->h.flags & RC_FLAG_RELAY && rc_relay(f, o))
		return;
	if (!rc_look_up(level, seat, answer ? from : RC_TO_ALL, &ls)) {
		o->reason = RC_NOT_MEMBER;
		return;
	}
	now = rc_lock_level(&ls, now);
	ls.group->orphaned = orphaned;
	if (!rc_is_for_register(ls.group, f, o)) {
		event.seq = ls.group->committed.seq;
	} else if (answer) {
		rc_step_version(&ls.tally->version);
		if (ls.member)
			rc_step_version(&ls.member->version);
		rc_tally_receive(ls.tally, ls.member, f, now, rail, o);
		event.seq = ls.tally->seq;
		if (ls.member)
			rc_step_version(&ls.member->version);
		rc_step_version(&ls.tally->version);
	} else {
		__u32 *version = rc_version_for(ls.group, rc_is_major(ls.group, f));

		rc_step_version(version);
		rc_register_receive(ls.group, f, now, rail, o);
		event.seq = ls.group->committed.seq;
		rc_step_version(version);
	}
	bpf_spin_unlock(&ls.lock->lock);
	event.wake = o->wake;
	if (event.wake)
		rc_wake_daemon(&event);
}

/*
 * rc_apply_global wraps rc_apply in a global function, so that the verifier checks it once and not once per transport.
 * The result is in o.
 */
__attribute__((noinline)) int rc_apply_global(struct rc_frame *f, __u64 now, __u32 rail, struct rc_outcome *o)
{
	if (f && o)
		rc_apply(f, now, rail, o);
	return 0;
}

/*
 * rc_serve processes one packet. length is the length of the whole packet, which may extend beyond data_end. *ifindex
 * is the receiving device on entry, and the outgoing device on return. can_route is true if the caller sends with
 * rc_transmit, which XDP cannot use. accepted_by is the argument of rc_has_mac, which is always 0 for XDP.
 */
static __always_inline enum rc_verdict rc_serve(void *data, void *data_end, __u32 length, bool tagged, bool can_route,
						__u32 accepted_by, __u32 *ifindex)
{
	struct rc_outcome o = { .reply = false, .pass_on = false, .reason = RC_NONE, .wake = 0 };
	const struct rc_host *host;
	const struct rc_key *key;
	struct rc_parsed parsed;
	struct rc_frame *f;
	__u32 rail;

	if (!rc_find_frame(data, data_end, &parsed))
		return RC_PASS;
	if (parsed.tagged || tagged) {
		rc_count_frame(RC_VLAN_TAGGED);
		return RC_PASS;
	}
	rail = rc_rail(data, data_end, &parsed, accepted_by);
	host = rc_find_host(rail);
	if (!host) {
		rc_count_frame(RC_BAD_DESTINATION);
		return RC_PASS;
	}
	f = data + parsed.at;
	length = parsed.transport == RC_ETHER ? length - ETH_HLEN : parsed.payload;
	if (parsed.payload >= sizeof(f->h.magic) && rc_holds(f, data_end, sizeof(f->h.magic)) &&
	    f->h.magic == bpf_htonl(RC_DATAGRAM_MAGIC) && rc_admit_datagram(rc_now()))
		return RC_PASS; /* to the daemon, which verifies and counts it */
	if ((void *)(f + 1) > data_end || (length != RC_FRAME_LEN && !rc_may_be_padded(f, length))) {
		o.reason = RC_BAD_LENGTH;
	} else if (f->h.magic != bpf_htonl(RC_MAGIC) || f->h.version != RC_WIRE_VERSION) {
		o.reason = RC_BAD_VERSION;
	} else if (f->h.kind < RC_BEAT || f->h.kind > RC_HAND_OVER) {
		o.reason = RC_BAD_KIND;
	} else if (key = rc_find_key(f), !key) {
		o.reason = RC_UNKNOWN_KEY;
	} else if (!rc_has_valid_tag(f, key)) {
		o.reason = RC_BAD_TAG;
	} else if (rc_is_ping(f, RC_ANSWER)) {
		rc_count_frame(RC_ANSWER_TAKEN);
		return RC_PASS; /* to the program that sent the ping */
	} else {
		rc_apply_global(f, rc_now(), rail, &o);
		if (o.reply) {
			rc_sign(f, key);
			rc_swap_addresses(data, data_end, &parsed, host->mac);
		}
		if (o.pass_on && !rc_redirect(data, data_end, parsed.at, f, rail, can_route, ifindex)) {
			o.reason = RC_NO_WAY;
			o.pass_on = false;
		}
	}
	rc_count_frame(o.reason);
	return o.reply || o.pass_on ? RC_SEND : RC_DROP;
}

#endif
