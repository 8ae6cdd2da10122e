/* SPDX-License-Identifier: GPL-2.0-only OR BSD-2-Clause */
/*
 * The silence timer wakes the daemon once if no heartbeat has arrived for ceil(k/2) intervals. Heartbeats do not reset
 * the timer. It fires when the last heartbeat that it knows about would be too old, checks the age of the latest
 * heartbeat, and sleeps for the remaining time.
 */
#ifndef RC_SILENCE_TIMER_H
#define RC_SILENCE_TIMER_H

#include "packet/serve.h"

#define RC_CLOCK_MONOTONIC 1
#define RC_TIMER_CPU_PIN 2 /* BPF_F_TIMER_CPU_PIN, which kernels before 6.7 reject */
#define RC_WATCH_SHORTEST (100 * RC_NS_PER_US)
#define RC_WATCH_IDLE (10 * RC_NS_PER_MS) /* the period until the first heartbeat supplies the interval */

/* rc_check_silence returns the delay until the next check, or 0 to stop the timer until the next RC_OP_WATCH. */
static __always_inline __u64 rc_check_silence(struct rc_timer *t, __u32 index, __u64 now)
{
	struct rc_event event = { .wake = RC_WAKE_SILENT, .place = index, .at = now };
	__u64 beat_at, timeout;
	struct rc_level_state ls;
	enum rc_state state;
	__s64 silent;

	if (!rc_look_up(index / 2, index & 1, RC_TO_ALL, &ls))
		return 0;
	bpf_spin_lock(&ls.lock->lock);
	state = ls.group->state;
	beat_at = ls.group->beat_at;
	event.ballot = ls.group->promised;
	event.seq = ls.group->committed.seq;
	timeout = ((__u64)ls.group->rounds + 1) / 2 * ls.group->interval_us * RC_NS_PER_US;
	bpf_spin_unlock(&ls.lock->lock);

	if (state == RC_STATE_VACANT || state == RC_STATE_OUT)
		return 0;
	if (beat_at == 0 || state == RC_STATE_FROZEN)
		return RC_WATCH_IDLE;
	silent = now - beat_at;
	if (silent < 0)
		silent = 0;
	if (silent < timeout) {
		timeout -= silent;
	} else if (t->told != beat_at) {
		t->told = beat_at;
		rc_wake_daemon(&event);
	}
	return timeout > RC_WATCH_SHORTEST ? timeout : RC_WATCH_SHORTEST;
}

static int rc_on_timer(void *map, __u32 *index, struct rc_timer *t)
{
	__u64 next = rc_check_silence(t, *index, rc_now());

	if (next)
		bpf_timer_start(&t->timer, next, 0);
	return 0;
}

/*
 * rc_start_silence_timer starts or restarts the timer, which from then on calls this program's callback on the current
 * CPU. Without the pin, Linux may move it from a nohz_full CPU to a housekeeping CPU. The callback needs no pin,
 * because Linux never moves a timer while its callback runs.
 */
static __always_inline bool rc_start_silence_timer(__u32 index)
{
	struct rc_timer *t = rc_timer_at(index);

	if (!t)
		return false;
	/* This fails harmlessly if the timer is already initialized. */
	bpf_timer_init(&t->timer, &rc_timer, RC_CLOCK_MONOTONIC);
	bpf_timer_cancel(&t->timer); /* This waits for a running callback, which would keep the timer on its CPU. */
	if (bpf_timer_set_callback(&t->timer, rc_on_timer))
		return false;
	return bpf_timer_start(&t->timer, 0, RC_TIMER_CPU_PIN) == 0 || bpf_timer_start(&t->timer, 0, 0) == 0;
}

#endif
