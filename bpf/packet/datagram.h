/* SPDX-License-Identifier: GPL-2.0-only OR BSD-2-Clause */
/*
 * Limits the rate at which the daemons' datagrams enter the network stack. Only the daemon can verify them, and the way
 * to its socket costs more than the check of a frame. The limit also holds while no daemon runs.
 */
#ifndef RC_DATAGRAM_H
#define RC_DATAGRAM_H

#include "state/primitives.h"

/* The limit for each period is twice the largest regular burst, which is 64 welcomes on four rails under two keys. */
#define RC_DATAGRAMS_MAX 1024
#define RC_DATAGRAM_PERIOD_NS 100000000ULL

struct rc_datagrams {
	__u64 period;   /* the time of the last datagram, in periods */
	__u64 admitted; /* the number of datagrams in this period */
};

RC_ARRAY(rc_datagrams, 1, struct rc_datagrams, 0);

/*
 * rc_admit_datagram returns 1 if one more datagram may pass. Otherwise the caller treats the packet as a frame, which
 * counts and drops it as malformed. CPUs that race may admit a few more.
 */
__attribute__((noinline)) int rc_admit_datagram(__u64 now)
{
	struct rc_datagrams *d = rc_datagrams_at(0);
	__u64 period = now / RC_DATAGRAM_PERIOD_NS;

	if (!d)
		return 0;
	if (d->period != period) {
		d->period = period;
		d->admitted = 0;
	}
	if (d->admitted >= RC_DATAGRAMS_MAX)
		return 0;
	__sync_fetch_and_add(&d->admitted, 1);
	return 1;
}

#endif
