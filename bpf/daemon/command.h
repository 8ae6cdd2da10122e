/* SPDX-License-Identifier: GPL-2.0-only OR BSD-2-Clause */
/*
 * Executes the daemon's commands, which daemon/operation.h defines. This is the C version of control/rules/command.go.
 *
 * A program of type "syscall" would be the natural way to call into the kernel. However, such programs may sleep, so
 * they cannot take a spin lock. The daemon runs a TC program instead.
 */
#ifndef RC_COMMAND_H
#define RC_COMMAND_H

#include "daemon/operation.h"
#include "leader/replies/sweep.h"
#include "packet/serve.h"

/*
 * rc_command_outdated reports whether a member that the command lists as silent or stale has shown a sign of life that
 * the daemon did not know about, or may still have had a lease.
 */
static __always_inline bool rc_command_outdated(const struct rc_tally *t, const struct rc_command *c)
{
	__u64 since = c->since, grace_ms = c->beats.grace_ns / RC_NS_PER_MS, alive = 0;
	__u64 lease_cutoff = since - c->beats.lease_us * RC_NS_PER_US * 5 / 4;

#pragma nounroll
	for (__u32 word = 0; word < RC_WORDS_OF_SLOTS; word++) {
		__u64 silent = c->silent.word[word], stale = c->stale.word[word];
		const struct rc_heard *h = &t->heard[word * 64];

		for (__u32 b = 0; b < 64; b++, h++) {
			rc_opaque(h);
			alive |= (((lease_cutoff - h->echo_at) & -h->echo_at) | (since - h->answer_at)) & -(silent >> b & 1);
			alive |= ~(grace_ms - h->agent_age_ms) & -(stale >> b & 1);
		}
	}
	return rc_negative(alive);
}

/*
 * rc_reset_tally discards all replies when the ballot or the phase changes. If only the phase changes, each member's
 * last reply time is kept.
 */
static __always_inline void rc_reset_tally(struct rc_tally *t, bool same_ballot)
{
	struct rc_heard *h = t->heard;
	__u64 keep = -(__u64)same_ballot;

	t->round = 0;
	t->outbid = 0;
	t->promises = (struct rc_bitmap){};
	t->suspects = (struct rc_bitmap){};
	t->fallen = (struct rc_bitmap){};
	t->away = 0;
	t->quorum_at = 0;
	t->attended = 0;
	t->report_at = 0;
	t->relayed = (struct rc_bitmap){};
	t->doubtful = (struct rc_bitmap){};
	t->helpers = (struct rc_bitmap){};
	t->frozen = (struct rc_bitmap){};
	t->due_at = 0;
	t->counted = 0;
	t->counted_at = 0;
	for (__u32 slot = 0; slot < RC_SLOTS; slot++, h++) {
		rc_opaque(h);
		h->round = 0;
		h->answered = 0;
		h->in_time = 0;
		h->entered = 0;
#pragma unroll
		for (int i = 0; i < RC_RAILS; i++)
			h->rails[i] = 0;
		rc_opaque(keep);
		h->echo_at &= keep;
		h->agent_age_ms = 0;
		h->strayed = 0;
	}
}

/*
 * rc_admit_new_members records that members that are new in the view entered it after the last round. All members of a
 * first view enter it when it is committed, because the earlier rounds may have had no quorum.
 */
static __always_inline void rc_admit_new_members(struct rc_tally *t, const struct rc_command *c)
{
	__u64 established = (rc_starting(t) & (rc_nonzero(c->beats.committed ^ t->seq) ^ 1)) - 1;

#pragma nounroll
	for (__u32 word = 0; word < RC_WORDS_OF_SLOTS; word++) {
		__u64 entering = c->new_members.word[word] & ~(t->new_members.word[word] & established);
		struct rc_heard *h = &t->heard[word * 64];

		for (__u32 b = 0; b < 64; b++, h++) {
			__u64 entered = h->entered;

			rc_opaque(h);
			h->entered = entered ^ ((entered ^ t->round) & -(entering >> b & 1));
		}
	}
}

/* rc_configure_tally applies an ASK or BEAT command to the tally. The caller must hold the level's lock. */
static __always_inline void rc_configure_tally(struct rc_tally *t, const struct rc_command *c)
{
	__u64 changed = rc_nonzero((c->ballot ^ t->ballot) | (c->preparing ^ t->preparing));

	if (rc_command_outdated(t, c) || (t->away && !changed))
		return;
	if (changed)
		rc_reset_tally(t, c->ballot == t->ballot);
	if (changed || c->seq != t->seq) {
		t->votes = (struct rc_bitmap){};
		t->latest = 0;
		t->quorate = 0;
		t->proposed = 0;
	}
	rc_admit_new_members(t, c);
	t->ballot = c->ballot;
	t->preparing = c->preparing;
	t->seq = c->seq;
	t->new_members = c->new_members;
	t->old_members = c->old_members;
	t->window_ns = c->window_ns;
	t->beats = c->beats;
	if (c->kind != RC_COMMAND_BEAT) {
		t->beating = 0;
		t->ordered = 0;
	} else {
		if (!t->beating) /* Restarted heartbeats get k rounds to find a quorum. */
			t->quorum_at = t->round;
		t->beating = 1;
		if (c->now)
			t->ordered = 1;
	}
}

static __always_inline void rc_command_tally(struct rc_lock *lock, struct rc_tally *t, const struct rc_command *c)
{
	bpf_spin_lock(&lock->lock);
	rc_step_version(&t->version);
	rc_configure_tally(t, c);
	rc_step_version(&t->version);
	bpf_spin_unlock(&lock->lock);
}

/* rc_vacate takes the register out of its group, and gives it a new incarnation. */
static __always_inline void rc_vacate(struct rc_group *r, __u64 incarnation)
{
	r->state = RC_STATE_VACANT;
	r->cluster = 0;
	r->incarnation = incarnation;
	r->instance = 0;
	r->group = 0;
	r->slot = 0;
	r->level = 0;
	r->promised = 0;
	r->accepted = (struct rc_proposal){};
	r->committed = (struct rc_commit){};
	r->epoch = 0;
	r->epoch_digest = 0;
	r->beat_ballot = 0;
	r->beat_round = 0;
	r->beat_at = 0;
	for (int i = 0; i < RC_RAILS; i++)
		r->beat_rails[i] = 0;
	r->echoed[0] = (struct rc_echoed){};
	r->echoed[1] = (struct rc_echoed){};
	r->lease_until = 0;
	r->upper_until = 0;
	r->below = (struct rc_report){};
	r->interval_us = 0;
	r->lease_us = 0;
	r->rounds = 0;
	r->silence_us = 0;
	r->heard = (struct rc_bitmap){};
	r->stale = (struct rc_bitmap){};
	r->accused = (struct rc_bitmap){};
	r->away = 0;
	r->frozen = 0;
	for (int i = 0; i < RC_HELD_ROSTERS; i++)
		r->rosters[i] = 0;
}

/* rc_join assigns a vacant register to a slot. The node becomes a member once a committed view contains that slot. */
static __always_inline void rc_join(struct rc_group *r, const struct rc_command *c)
{
	if (r->state != RC_STATE_VACANT)
		return;
	r->state = RC_STATE_JOINING;
	r->cluster = c->cluster;
	r->instance = c->instance;
	r->level = c->level;
	r->group = c->group;
	r->slot = c->slot;
	r->promised = c->ballot;
	r->epoch = c->seq;
}

/*
 * rc_store_keys records which keys this host holds. The command selects the signing key only until the first heartbeat
 * arrives, because the register then follows the leader's key.
 */
static __always_inline void rc_store_keys(struct rc_group *r, const struct rc_command *c)
{
	r->keys[0] = c->keys[0];
	r->keys[1] = c->keys[1];
	r->newest = c->newest;
	if (!r->beat_ballot)
		r->key = c->key;
}

static __always_inline void rc_command_register(struct rc_lock *lock, struct rc_group *r, const struct rc_command *c)
{
	__u32 *version = rc_version_for(r, c->kind == RC_COMMAND_VACATE || c->kind == RC_COMMAND_JOIN);

	bpf_spin_lock(&lock->lock);
	rc_step_version(version);
	if (c->kind == RC_COMMAND_VACATE) {
		rc_vacate(r, c->incarnation);
	} else if (c->kind == RC_COMMAND_JOIN) {
		rc_join(r, c);
	} else if (c->kind == RC_COMMAND_HOLD) {
		for (int i = 0; i < RC_HELD_ROSTERS; i++)
			r->rosters[i] = c->rosters[i];
	} else if (c->kind == RC_COMMAND_KEYS) {
		rc_store_keys(r, c);
	} else if (c->kind == RC_COMMAND_REPORT) {
		r->below = c->below;
	}
	rc_step_version(version);
	bpf_spin_unlock(&lock->lock);
}

/*
 * rc_apply_command implements rules.Apply, and returns false for an unknown level or command. Vacating a voter's
 * register also clears the tally.
 */
static __attribute__((noinline)) bool rc_apply_command(const struct rc_op_header *header, struct rc_command *c)
{
	struct rc_level_state ls;
	enum rc_command_kind kind = c->kind;

	if (!rc_look_up(header->level, header->seat & 1, RC_TO_ALL, &ls))
		return false;
	if (kind < RC_COMMAND_VACATE || kind > RC_COMMAND_BEAT)
		return false;
	if (kind != RC_COMMAND_ASK && kind != RC_COMMAND_BEAT) {
		rc_command_register(ls.lock, ls.group, c);
		if (kind != RC_COMMAND_VACATE || (header->level && !(header->seat & 1)))
			return true; /* Above level 0, the tally belongs to the seat's register. */
		__builtin_memset(c, 0, sizeof(*c));
	}
	rc_command_tally(ls.lock, ls.tally, c);
	return true;
}

/* rc_execute_control runs the RC_OP_COMMAND in the packet, and reports whether it succeeded. */
static __always_inline bool rc_execute_control(void *data, void *data_end)
{
	struct rc_op_header *header = data;
	struct rc_command *c = (void *)(header + 1);

	return (void *)(c + 1) <= data_end && header->op == RC_OP_COMMAND && rc_apply_command(header, c);
}

#endif
