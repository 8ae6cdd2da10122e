/* SPDX-License-Identifier: Apache-2.0 */
/*
 * rollcall.h gives C99 and C++11 programs on 64-bit Linux access to the membership view of a Rollcall cluster. It is a
 * header-only library, so there is nothing to link.
 *
 * A view is the agreed list of the cluster's members. Its number, the epoch, increases with every change. A program
 * uses the library like this:
 *
 *	struct rollcall r;
 *	if (rollcall_open(&r, NULL))
 *		fail(r.error);
 *	while (have_work()) {
 *		if (!rollcall_valid(&r))
 *			pause_and_reopen(&r);
 *		else if (rollcall_gone(&r, "cn017"))
 *			stop_sending_to("cn017");
 *		else
 *			do_step();
 *	}
 *	rollcall_close(&r);
 *
 * Waiting. rollcall_wait_change sleeps until the view changes or its lease ends or returns. An event loop polls
 * rollcall_fd instead, and calls rollcall_changed.
 *
 * Losses. A node that is gone can come back. rollcall_watch_loss reports when it is safe to give a node up.
 *
 * Performance. Queries read shared memory that the daemon and the kernel keep up to date, so they make no system call.
 * The first query after a view change decodes the new view, which allocates memory. If the writer of the lease is
 * interrupted, a query sleeps until the write or the lease has ended, but at most for a second.
 *
 * Fencing. Act on a view only while rollcall_valid returns true. It returns false on this node before the other nodes
 * can decide a view without this node. This guarantee does not hold in a process that has its own time namespace.
 *
 * Daemon restarts. A restarted daemon may publish in new pages. Call rollcall_reopen periodically while rollcall_valid
 * is false or rollcall_retired is true. rollcall_wait, rollcall_wait_change and rollcall_changed do this automatically.
 *
 * Threads. A struct rollcall must be used by one thread at a time, even for queries. Each thread can open its own.
 *
 * Names that end in an underscore are private. The equivalent Go API is Reader in package rollcall/view/publish. See
 * docs/programs.md for more.
 */
#ifndef ROLLCALL_H
#define ROLLCALL_H

#if !defined(_GNU_SOURCE) && !defined(_DEFAULT_SOURCE)
#define _DEFAULT_SOURCE 1 /* for syscall and clock_gettime with -std=c99 */
#endif

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <spawn.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <sys/timerfd.h>
#include <sys/un.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

/* With -std=c11, glibc hides these names if the program has included one of its headers earlier. */
#if defined(__GLIBC__) && !defined(__USE_MISC)
extern long syscall(long, ...);
#ifndef __USE_POSIX199309
extern int clock_gettime(int, struct timespec *);
extern int nanosleep(const struct timespec *, struct timespec *);
#endif
#ifndef __USE_XOPEN2K
extern int lstat(const char *, struct stat *);
#endif
#ifndef CLOCK_BOOTTIME
#define CLOCK_BOOTTIME 7
#endif
#endif
#ifndef __USE_GNU
extern char **environ;
extern char *secure_getenv(const char *);
#endif
#if UINTPTR_MAX < UINT64_MAX
#error "rollcall.h: a 64-bit platform is required"
#endif

/* struct rollcall_member identifies one member of a view. The slot is the member's index within its group. */
struct rollcall_member {
	const char *name;
	uint64_t incarnation; /* changes whenever the node rejoins; use rollcall_boot() to detect a reboot */
	uint16_t group, slot;
};

/*
 * rollcall_boot returns the boot identity of a member's host, or 0 if the host could not read its boot ID. The identity
 * changes only when the host reboots. It stays the same when the node rejoins after a network outage.
 */
static inline uint32_t rollcall_boot(const struct rollcall_member *m)
{
	return (uint32_t)(m->incarnation >> 32);
}

/* struct rollcall_view is a decoded view. It is a single allocation that also contains the members and all strings. */
struct rollcall_view {
	const char *cluster;
	const char *leader; /* the cluster leader as far as this node knows, or "" */
	uint64_t epoch;	    /* the number of the view within its instance */
	uint32_t instance;  /* the lifetime of the cluster; increases at each bootstrap */
	uint32_t count;
	struct rollcall_member *members; /* count members, sorted by group and then by slot */
	uint32_t *index_;		 /* hash table by name; holds member indices plus 1 */
	uint32_t mask_;
};

/* These are the word indices in the view page, which consists of 64-bit words in host byte order. */
enum {
	ROLLCALL_MAGIC_ = 0,
	ROLLCALL_CAPACITY_ = 1, /* the size of each buffer in bytes */
	ROLLCALL_CURRENT_ = 2,	/* the number of publications; its lowest bit selects the buffer */
	ROLLCALL_RETIRED_ = 4,
	ROLLCALL_HEADER_ = 8 /* the size of the header in words */
};

/* Each publication starts with these values, which describe the layout of the register page. */
enum {
	ROLLCALL_VERSION_, /* the first of three offsets of uint32_t fields */
	ROLLCALL_STATE_,
	ROLLCALL_INSTANCE_,
	ROLLCALL_COMMITTED_, /* the first of five offsets of uint64_t fields */
	ROLLCALL_DIGEST_,
	ROLLCALL_BEAT_AT_,
	ROLLCALL_LEASE_UNTIL_,
	ROLLCALL_UPPER_UNTIL_,
	ROLLCALL_MEMBER_, /* the value of the state field for a member */
	ROLLCALL_FIELDS_
};

/* struct rollcall_watcher_ is the state behind rollcall_fd. Its other fields are meaningful only if started is true. */
struct rollcall_watcher_ {
	bool started;
	int epoll;	     /* contains timer and socket */
	int timer;	     /* a timerfd that expires when the next check is due */
	int socket;	     /* the connection to wake.sock, or -1 */
	bool accepted;	     /* whether the daemon has written to socket */
	bool outdated;	     /* whether the pages may belong to an earlier daemon than socket does */
	uint64_t dialed_at;  /* the time of the last attempt to connect */
	uint64_t changed_at; /* the time of the last report, or 0 */
	uint64_t epoch;	     /* the epoch, instance and validity in the last report */
	uint32_t instance;
	bool valid;
};

/* struct rollcall is a handle for the mapped view. Initialize it with rollcall_open. */
struct rollcall {
	const char *error; /* a static description of the last failure */

	/* The remaining fields are private. */
	char socket_[sizeof(((struct sockaddr_un *)0)->sun_path)];
	const unsigned char *page_, *register_;
	size_t page_size_, register_size_;
	struct rollcall_view *view_; /* the decoded view of publication number_ */
	uint64_t number_, seq_, digest_;
	uint32_t at_[ROLLCALL_FIELDS_];
	uint64_t reported_epoch_, reopened_at_;
	uint32_t reported_instance_;
	char node_[256]; /* empty if the daemon sent no settings */
	int64_t grace_period_;
	struct rollcall_watcher_ watcher_;
};

#define ROLLCALL_SECOND_ UINT64_C(1000000000)

static inline int rollcall_fail_(struct rollcall *r, int number, const char *error)
{
	r->error = error;
	errno = number;
	return -1;
}

static inline uint64_t rollcall_now_(void)
{
	struct timespec t;

	clock_gettime(CLOCK_BOOTTIME, &t);
	return (uint64_t)t.tv_sec * ROLLCALL_SECOND_ + (uint64_t)t.tv_nsec;
}

static inline uint64_t rollcall_load_(const unsigned char *page, size_t at)
{
	return __atomic_load_n((const uint64_t *)(const void *)(page + at), __ATOMIC_ACQUIRE);
}

static inline uint32_t rollcall_load32_(const unsigned char *page, size_t at)
{
	return __atomic_load_n((const uint32_t *)(const void *)(page + at), __ATOMIC_ACQUIRE);
}

static inline uint64_t rollcall_word_(const struct rollcall *r, size_t word)
{
	return rollcall_load_(r->page_, word * 8);
}

/* ---- Private: decoding a publication, whose numbers are big endian. ---- */

struct rollcall_input_ {
	unsigned char *at, *end; /* at becomes NULL if the input is truncated or invalid */
};

static inline uint64_t rollcall_number_(struct rollcall_input_ *t, int bytes)
{
	uint64_t n = 0;

	if (!t->at || t->end - t->at < bytes) {
		t->at = NULL;
		return 0;
	}
	while (bytes--)
		n = n << 8 | *t->at++;
	return n;
}

/* Decodes a name in place. It moves the name over its length byte, which makes space for the terminating zero. */
static inline const char *rollcall_name_(struct rollcall_input_ *t)
{
	size_t size = rollcall_number_(t, 1);
	char *name;

	if (!t->at || (size_t)(t->end - t->at) < size) {
		t->at = NULL;
		return "";
	}
	name = (char *)t->at - 1;
	memmove(name, t->at, size);
	name[size] = 0;
	t->at += size;
	return name;
}

static inline uint32_t rollcall_hash_(const char *name)
{
	uint32_t h = 2166136261u;

	while (*name)
		h = (h ^ (unsigned char)*name++) * 16777619u;
	return h;
}

/*
 * rollcall_find returns the member of v with the given name, or NULL if there is none. v must not be NULL. The result
 * points into v.
 */
static inline const struct rollcall_member *rollcall_find(const struct rollcall_view *v, const char *name)
{
	uint32_t i, at;

	for (i = rollcall_hash_(name); (at = v->index_[i & v->mask_]) != 0; i++)
		if (!strcmp(v->members[at - 1].name, name))
			return &v->members[at - 1];
	return NULL;
}

/*
 * Reports whether v has a member whose name the given one repeats with capital letters or further domain labels. If
 * this function were inlined, its buffers would keep the compiler from inlining the exact lookup.
 */
__attribute__((noinline, unused)) static bool rollcall_contains_variant_(const struct rollcall_view *v, const char *name)
{
	char exact[256], lower[256];
	size_t n;

	for (n = 0; name[n] && n < sizeof(exact) - 1; n++) {
		exact[n] = name[n];
		lower[n] = (char)(name[n] >= 'A' && name[n] <= 'Z' ? name[n] - 'A' + 'a' : name[n]);
	}
	for (; n > 0; n--) {
		if (name[n] && name[n] != '.')
			continue;
		exact[n] = lower[n] = 0;
		if (rollcall_find(v, exact) || rollcall_find(v, lower))
			return true;
	}
	return false;
}

static inline bool rollcall_contains_(const struct rollcall_view *v, const char *name)
{
	return rollcall_find(v, name) || rollcall_contains_variant_(v, name);
}

/*
 * rollcall_next_missing iterates over the members of the view "of" whose names are not in the view "from". Pass NULL
 * as previous to get the first one. It returns NULL after the last one. A NULL view has no members. With the older view
 * first it yields the removed nodes, and with the newer view first the nodes that joined:
 *
 *	for (m = NULL; (m = rollcall_next_missing(older, newer, m));)
 *		printf("%s was removed\n", m->name);
 */
static inline const struct rollcall_member *rollcall_next_missing(const struct rollcall_view *of,
								  const struct rollcall_view *from,
								  const struct rollcall_member *previous)
{
	const struct rollcall_member *m;

	if (!of)
		return NULL;
	for (m = previous ? previous + 1 : of->members; m < of->members + of->count; m++)
		if (!from || !rollcall_find(from, m->name))
			return m;
	return NULL;
}

/* Decodes a view into a single allocation. Returns NULL if the encoding is invalid or memory is exhausted. */
static inline struct rollcall_view *rollcall_decode_(const unsigned char *from, size_t size)
{
	const size_t member_min = 1 + 2 + 2 + 8;
	size_t max_members = size / member_min, slots = 2, i;
	struct rollcall_view *v;
	struct rollcall_input_ t;

	while (slots < 2 * max_members)
		slots *= 2;
	v = (struct rollcall_view *)calloc(1, sizeof(*v) + max_members * sizeof(*v->members) + slots * sizeof(*v->index_) + size);
	if (!v)
		return NULL;
	v->members = (struct rollcall_member *)(v + 1);
	v->index_ = (uint32_t *)(v->members + max_members);
	v->mask_ = (uint32_t)(slots - 1);
	t.at = (unsigned char *)(v->index_ + slots);
	t.end = t.at + size;
	memcpy(t.at, from, size);

	if (rollcall_number_(&t, 1) != 1) /* the format version */
		t.at = NULL;
	v->cluster = rollcall_name_(&t);
	v->instance = (uint32_t)rollcall_number_(&t, 4);
	rollcall_number_(&t, 4); /* Skip the top group's number and generation. */
	v->epoch = rollcall_number_(&t, 8);
	v->leader = rollcall_name_(&t);
	v->count = (uint32_t)rollcall_number_(&t, 4);
	for (i = 0; i < v->count && i < max_members && t.at; i++) {
		struct rollcall_member *m = &v->members[i];
		uint32_t h;

		m->name = rollcall_name_(&t);
		m->group = (uint16_t)rollcall_number_(&t, 2);
		m->slot = (uint16_t)rollcall_number_(&t, 2);
		m->incarnation = rollcall_number_(&t, 8);
		if (i && (m[-1].group > m->group || (m[-1].group == m->group && m[-1].slot >= m->slot)))
			break;
		for (h = rollcall_hash_(m->name); v->index_[h & v->mask_]; h++)
			;
		v->index_[h & v->mask_] = (uint32_t)i + 1;
	}
	if (i != v->count || t.at != t.end) {
		free(v);
		return NULL;
	}
	return v;
}

/* ---- Private: reading the pages. ---- */

/*
 * Copies the current publication, and retries if the daemon replaces it meanwhile. Stores its header in r and its view
 * in *view, which is NULL if no view is published. Returns 0, or -1 if the publication cannot be read.
 */
static inline int rollcall_fetch_(struct rollcall *r, struct rollcall_view **view)
{
	const size_t head = 4 * ROLLCALL_FIELDS_ + 2 * 8;
	const uint64_t capacity = ((r->page_size_ / 8 - ROLLCALL_HEADER_) / 2 - 1) * 8;
	struct rollcall_input_ t;
	int tries, i;

	*view = NULL;
	for (tries = 0; tries < 100; tries++) {
		uint64_t n = rollcall_word_(r, ROLLCALL_CURRENT_);
		size_t from = 8 * ROLLCALL_HEADER_ + (n & 1 ? capacity + 8 : 0), at;
		uint64_t size = rollcall_load_(r->page_, from);
		unsigned char *copy;

		if (size > capacity) {
			if (rollcall_word_(r, ROLLCALL_CURRENT_) == n)
				break;
			continue;
		}
		copy = (unsigned char *)malloc(size + 8);
		if (!copy)
			return rollcall_fail_(r, ENOMEM, "out of memory while copying the view");
		for (at = 0; at < size; at += 8) {
			uint64_t word = rollcall_load_(r->page_, from + 8 + at);

			memcpy(copy + at, &word, 8);
		}
		if (rollcall_word_(r, ROLLCALL_CURRENT_) != n) {
			free(copy);
			continue;
		}
		r->number_ = n;
		if (size == 0) {
			free(copy);
			return 0;
		}
		t.at = copy;
		t.end = copy + size;
		for (i = 0; i < ROLLCALL_FIELDS_; i++) {
			size_t width = i < ROLLCALL_COMMITTED_ ? 4 : 8;

			r->at_[i] = (uint32_t)rollcall_number_(&t, 4);
			if (i != ROLLCALL_MEMBER_ && (r->at_[i] % width || r->at_[i] + width > r->register_size_))
				t.at = NULL;
		}
		r->seq_ = rollcall_number_(&t, 8);
		r->digest_ = rollcall_number_(&t, 8);
		if (t.at)
			*view = rollcall_decode_(copy + head, size - head);
		free(copy);
		if (*view)
			return 0;
		break;
	}
	return rollcall_fail_(r, EPROTO, "cannot decode the view: use a rollcall.h that matches the daemon");
}

static inline const struct rollcall_view *rollcall_current_(struct rollcall *r)
{
	if (r->page_ && r->number_ != rollcall_word_(r, ROLLCALL_CURRENT_)) {
		free(r->view_);
		rollcall_fetch_(r, &r->view_);
	}
	return r->view_;
}

/*
 * Waits a little for a write to the register, which takes microseconds unless the writer is interrupted or killed.
 * *began is the time of the first call, or 0. Returns the current time.
 */
static inline uint64_t rollcall_pause_(uint64_t *began)
{
	const struct timespec spin = {0, 100000};
	uint64_t now = rollcall_now_();

	if (!*began)
		*began = now;
	if (now - *began > (uint64_t)spin.tv_nsec) { /* The writer may need this CPU. */
		int number = errno;

		nanosleep(&spin, NULL);
		errno = number;
	}
	return now;
}

/*
 * Returns the remaining lease of r's view in nanoseconds, or 0 if the view is invalid. It waits for a write to the
 * register until the lease ends, but at most for a second.
 *
 * If this thread is delayed between reading the register and the clock, a heartbeat may have extended the lease. An
 * expiry therefore counts only if the register was read after the clock.
 */
static inline uint64_t rollcall_read_lease_(const struct rollcall *r)
{
	const unsigned char *reg = r->register_;
	const uint32_t *at = r->at_;
	uint64_t now = 0, began = 0;

	for (;;) {
		uint32_t version = rollcall_load32_(reg, at[ROLLCALL_VERSION_]); /* odd during a write */
		bool member = rollcall_load32_(reg, at[ROLLCALL_STATE_]) == at[ROLLCALL_MEMBER_];
		uint32_t instance = rollcall_load32_(reg, at[ROLLCALL_INSTANCE_]);
		uint64_t committed = rollcall_load_(reg, at[ROLLCALL_COMMITTED_]);
		uint64_t digest = rollcall_load_(reg, at[ROLLCALL_DIGEST_]);
		uint64_t until = rollcall_load_(reg, at[ROLLCALL_LEASE_UNTIL_]);
		uint64_t upper = rollcall_load_(reg, at[ROLLCALL_UPPER_UNTIL_]);

		until = upper < until ? upper : until;
		if (until <= now)
			return 0;
		if (version % 2 || rollcall_load32_(reg, at[ROLLCALL_VERSION_]) != version) {
			if (began && now - began > ROLLCALL_SECOND_)
				return 0;
			now = rollcall_pause_(&began);
			continue;
		}
		if (!member || instance != r->view_->instance || committed > r->seq_)
			return 0;
		if (committed == r->seq_ && digest != r->digest_ && digest) /* A different view was decided. */
			return 0;
		now = rollcall_now_();
		if (until > now)
			return until - now;
	}
}

/* ---- Queries. ---- */

/*
 * rollcall_lease returns the remaining time of this node's lease in nanoseconds, or 0 if the current view is invalid.
 * The cluster does not remove this node during that time, unless the node leaves. Other nodes can still be removed.
 */
static inline uint64_t rollcall_lease(struct rollcall *r)
{
	int tries;

	for (tries = 0; tries < 100; tries++) {
		uint64_t lease = rollcall_current_(r) ? rollcall_read_lease_(r) : 0;

		/* Retry if the view appears invalid only because it was replaced meanwhile. */
		if (lease || !r->view_ || r->number_ == rollcall_word_(r, ROLLCALL_CURRENT_))
			return lease;
	}
	return 0;
}

/*
 * rollcall_valid reports whether this node may act on the current view. That is the case if the node is a member, its
 * lease has not expired, and its kernel knows of no later or conflicting view.
 */
static inline bool rollcall_valid(struct rollcall *r)
{
	return rollcall_lease(r) > 0;
}

/*
 * rollcall_has reports whether the named node is in the current view, even if the view is invalid. Here and in the next
 * two functions, the name may add capital letters or a domain to the node's name.
 */
static inline bool rollcall_has(struct rollcall *r, const char *name)
{
	const struct rollcall_view *v = rollcall_current_(r);

	return v && rollcall_contains_(v, name);
}

/*
 * rollcall_alive reports whether the current view is valid and contains the named node. A false result does not mean
 * that the node has failed, because every view is invalid during a change of leader. Use rollcall_gone for that.
 */
static inline bool rollcall_alive(struct rollcall *r, const char *name)
{
	return rollcall_lease(r) && rollcall_contains_(r->view_, name);
}

/*
 * rollcall_gone reports whether the current view is valid and does not contain the named node. While the view is
 * invalid, rollcall_alive and rollcall_gone are both false. It is also true for a node that has left gracefully or has
 * never joined, and for a name that is not in the cluster.
 */
static inline bool rollcall_gone(struct rollcall *r, const char *name)
{
	return rollcall_lease(r) && !rollcall_contains_(r->view_, name);
}

static inline int rollcall_check_settings_(struct rollcall *r)
{
	if (!r->page_)
		return rollcall_fail_(r, EBADF, "the view is closed");
	if (!r->node_[0])
		return rollcall_fail_(r, ENOTSUP, "the daemon does not report its settings: upgrade rollcalld or use its API");
	return 0;
}

/*
 * rollcall_node returns the name of this node, even if it is not a member. The result points into r. If the daemon is
 * too old to report the name, it returns NULL, sets r->error, and sets errno to ENOTSUP.
 */
static inline const char *rollcall_node(struct rollcall *r)
{
	return rollcall_check_settings_(r) ? NULL : r->node_;
}

/*
 * rollcall_grace_period returns how many nanoseconds a node must be out of the view before anything irreversible is
 * done to it. It is the value from the last time that the pages were opened. If the daemon is too old to report it, the
 * function returns -1, sets r->error, and sets errno to ENOTSUP.
 */
static inline int64_t rollcall_grace_period(struct rollcall *r)
{
	return rollcall_check_settings_(r) ? -1 : r->grace_period_;
}

/*
 * rollcall_epoch returns the epoch of the current view, or 0 if there is no view. Epochs restart in a new instance of
 * the cluster, so a program that caches data derived from a view must also compare the view's instance.
 */
static inline uint64_t rollcall_epoch(struct rollcall *r)
{
	const struct rollcall_view *v = rollcall_current_(r);

	return v ? v->epoch : 0;
}

/*
 * rollcall_members returns the current view, or NULL if there is none. The caller owns the result and must release it
 * with free(). The result stays usable after the view changes and after rollcall_close. The next query has to decode
 * the view again, so avoid calling this function in a hot loop.
 */
static inline struct rollcall_view *rollcall_members(struct rollcall *r)
{
	struct rollcall_view *v;

	rollcall_current_(r);
	v = r->view_;
	r->view_ = NULL;
	r->number_ = ~r->number_; /* This makes the next query decode the view again. */
	return v;
}

/*
 * rollcall_retired reports whether the daemon has stopped updating these pages, in which case the program should call
 * rollcall_reopen. It also returns true after rollcall_close. A daemon that is killed cannot retire its pages.
 */
static inline bool rollcall_retired(const struct rollcall *r)
{
	return !r->page_ || rollcall_word_(r, ROLLCALL_RETIRED_);
}

/* ---- Opening, closing and waiting. These functions make system calls. ---- */

static inline void rollcall_unmap_(struct rollcall *r)
{
	if (r->page_)
		munmap((void *)r->page_, r->page_size_);
	if (r->register_)
		munmap((void *)r->register_, r->register_size_);
	free(r->view_);
	r->page_ = r->register_ = NULL;
	r->view_ = NULL;
}

/*
 * rollcall_close unmaps the pages, frees the cached view and closes the descriptor of rollcall_fd. Afterwards all
 * queries report that there is no view.
 */
static inline void rollcall_close(struct rollcall *r)
{
	struct rollcall_watcher_ *w = &r->watcher_;

	rollcall_unmap_(r);
	if (w->started) {
		close(w->epoll);
		close(w->timer);
		if (w->socket >= 0)
			close(w->socket);
	}
	memset(w, 0, sizeof(*w));
}

static inline const unsigned char *rollcall_map_(int fd, uint64_t size)
{
	struct stat st;
	void *at;

	if (size < 8 * (ROLLCALL_HEADER_ + 4) || size > 1 << 30 || fstat(fd, &st) ||
	    (S_ISREG(st.st_mode) && (uint64_t)st.st_size < size))
		return NULL;
	at = mmap(NULL, size, PROT_READ, MAP_SHARED, fd, 0);
	return at == MAP_FAILED ? NULL : (const unsigned char *)at;
}

/* Receives the node's name and the grace period, which follow the daemon's first message unless the daemon is old. */
static inline int rollcall_receive_settings_(struct rollcall *r, int s)
{
	unsigned char data[1 + 255 + 8];
	struct rollcall_input_ t = {data, data};
	const char *name;
	ssize_t n;

	do {
		n = recv(s, t.end, sizeof(data) - (size_t)(t.end - data), 0);
		if (n < 0 && errno != EINTR)
			return rollcall_fail_(r, ECONNREFUSED, "rollcalld did not finish its response");
		t.end += n > 0 ? n : 0;
	} while (n && t.end < data + sizeof(data));
	name = rollcall_name_(&t);
	r->grace_period_ = (int64_t)rollcall_number_(&t, 8);
	if (!t.at)
		name = "";
	memcpy(r->node_, name, strlen(name) + 1);
	return 0;
}

/* Receives the daemon's message and maps the pages. The message holds a magic number, two sizes and two descriptors. */
static inline int rollcall_receive_(struct rollcall *r, int s)
{
	union {
		struct cmsghdr head;
		char space[CMSG_SPACE(2 * sizeof(int))];
	} control;
	unsigned char hello[24];
	struct rollcall_input_ t = {hello, hello + sizeof(hello)};
	struct iovec io = {hello, sizeof(hello)};
	struct cmsghdr *c;
	struct msghdr m;
	int fds[2] = {-1, -1};
	bool over_limit = false;
	ssize_t n;

	memset(&m, 0, sizeof(m));
	m.msg_iov = &io;
	m.msg_iovlen = 1;
	m.msg_control = control.space;
	m.msg_controllen = sizeof(control.space);
	do
		n = recvmsg(s, &m, MSG_CMSG_CLOEXEC);
	while (n < 0 && errno == EINTR);
	if (n <= 0)
		return rollcall_fail_(r, ECONNREFUSED, "rollcalld sent no pages");
	if (n == 8 && !memcmp(hello, "RCUNSAFE", 8))
		return rollcall_fail_(r, EPERM, "ordinary users get no mapped view on this host, because they could change the lease "
						"with a BPF program; set kernel.unprivileged_bpf_disabled = 1 in /etc/sysctl.d and apply it");
	c = CMSG_FIRSTHDR(&m);
	if (c && c->cmsg_level == SOL_SOCKET && c->cmsg_type == SCM_RIGHTS)
		memcpy(fds, CMSG_DATA(c), c->cmsg_len - CMSG_LEN(0));
	if (n == sizeof(hello) && fds[1] >= 0 && rollcall_number_(&t, 8) == UINT64_C(0x5243504147455331)) { /* "RCPAGES1" */
		r->page_size_ = rollcall_number_(&t, 8);
		r->register_size_ = rollcall_number_(&t, 8);
		errno = 0;
		r->page_ = rollcall_map_(fds[0], r->page_size_);
		r->register_ = rollcall_map_(fds[1], r->register_size_);
		over_limit = errno == EAGAIN;
	}
	if (fds[0] >= 0)
		close(fds[0]);
	if (fds[1] >= 0)
		close(fds[1]);
	if (!r->page_ || !r->register_)
		return rollcall_fail_(r, EPROTO, over_limit ? "cannot map the pages: too much memory is locked; raise ulimit -l"
							    : "cannot map the pages: the server is not a compatible rollcalld");
	if (rollcall_word_(r, ROLLCALL_MAGIC_) != UINT64_C(0x5243564945573032) || /* "RCVIEW02" */
	    rollcall_word_(r, ROLLCALL_CAPACITY_) != ((r->page_size_ / 8 - ROLLCALL_HEADER_) / 2 - 1) * 8)
		return rollcall_fail_(r, EPROTO, "unsupported page layout: use a rollcall.h that matches the daemon");
	return rollcall_receive_settings_(r, s) ? -1 : rollcall_fetch_(r, &r->view_);
}

/*
 * Reports whether the sockets are in the directory of a job's private cluster that does not belong to the caller alone.
 * Any user can take the name of such a directory after its removal, so the check must follow each connection.
 */
static inline bool rollcall_is_foreign_(const struct rollcall *r)
{
	const char *prefix = "rollcall-private-", *name;
	size_t length = strlen(r->socket_) - strlen("view.sock");
	char dir[sizeof(r->socket_)];
	struct stat s;

	while (length && r->socket_[length - 1] == '/')
		length--;
	memcpy(dir, r->socket_, length);
	dir[length] = 0;
	name = strrchr(dir, '/');
	if (strncmp(name ? name + 1 : dir, prefix, strlen(prefix)))
		return false;
	return lstat(dir, &s) || !S_ISDIR(s.st_mode) || (s.st_mode & (S_IWGRP | S_IWOTH)) || s.st_uid != geteuid();
}

/*
 * rollcall_reopen requests the pages from the daemon again. It returns 0 on success. On failure it returns -1, sets
 * r->error and errno, and keeps the old pages. errno is ECONNREFUSED if no daemon responds, and EPERM if the daemon
 * refuses an ordinary user because the host allows unprivileged BPF.
 *
 * It also keeps the old pages, and returns 0, if they hold a valid view and the daemon has no view yet.
 */
static inline int rollcall_reopen(struct rollcall *r)
{
	struct timeval second = {1, 0};
	struct rollcall next = *r;
	struct sockaddr_un to;
	int s, status;

	next.page_ = next.register_ = NULL;
	next.view_ = NULL;
	memset(&to, 0, sizeof(to));
	to.sun_family = AF_UNIX;
	memcpy(to.sun_path, r->socket_, sizeof(to.sun_path));
	s = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
	if (s < 0)
		return rollcall_fail_(r, errno, "cannot create a socket");
	setsockopt(s, SOL_SOCKET, SO_SNDTIMEO, &second, sizeof(second));
	setsockopt(s, SOL_SOCKET, SO_RCVTIMEO, &second, sizeof(second));
	do
		status = connect(s, (struct sockaddr *)&to, sizeof(to));
	while (status && errno == EINTR);
	if (status)
		rollcall_fail_(&next, ECONNREFUSED, "cannot connect: check that rollcalld is running and uses this directory");
	else if (rollcall_is_foreign_(r))
		status = rollcall_fail_(&next, ECONNREFUSED, "cannot connect: another user controls this private cluster's directory");
	else
		status = rollcall_receive_(&next, s);
	close(s);
	if (status || (!next.view_ && rollcall_valid(r))) {
		int number = errno;

		rollcall_unmap_(&next);
		return status ? rollcall_fail_(r, number, next.error) : 0;
	}
	rollcall_unmap_(r);
	*r = next;
	return 0;
}

/* rollcall_socket_ returns the path that an argument selects. */
static inline const char *rollcall_socket_(const char *socket)
{
	if (!socket || !*socket)
		socket = secure_getenv("ROLLCALL_SOCKET");
	return socket && *socket ? socket : "/run/rollcall/rollcall.sock";
}

/*
 * rollcall_open maps the view of the daemon whose API socket is at the given path. NULL or "" selects the value of
 * ROLLCALL_SOCKET, or else /run/rollcall/rollcall.sock. A program that has gained privileges at its start ignores that
 * variable. r does not need to be initialized.
 *
 * It returns 0 on success, even if the daemon has no view yet. The caller must then call rollcall_close eventually. On
 * failure it returns -1 and sets r->error and errno.
 */
static inline int rollcall_open(struct rollcall *r, const char *socket)
{
	const char *slash, *name = "view.sock";
	size_t dir;

	memset(r, 0, sizeof(*r));
	socket = rollcall_socket_(socket);
	slash = strrchr(socket, '/');
	dir = slash ? (size_t)(slash - socket) + 1 : 0;
	if (dir + strlen(name) >= sizeof(r->socket_))
		return rollcall_fail_(r, ENAMETOOLONG, "the socket's path is too long");
	memcpy(r->socket_, socket, dir);
	memcpy(r->socket_ + dir, name, strlen(name));
	return rollcall_reopen(r);
}

/*
 * rollcall_wait blocks until the instance or epoch of the current view differs from the one for which it last returned
 * 1. The first call returns as soon as there is a view. A slow caller skips intermediate views. A negative timeout
 * waits forever. The return value is:
 *
 *   - 1 if the view has changed or was withdrawn
 *   - 0 if the timeout has expired
 *   - -1 on failure, with r->error and errno set; errno is EINTR after a signal
 *
 * The daemon wakes the caller through a futex. In addition, rollcall_wait calls rollcall_reopen once a second if
 * necessary, so it follows a restarted daemon. It does not return when the lease expires, so check rollcall_valid
 * before acting on a view, or use rollcall_wait_change.
 */
static inline int rollcall_wait(struct rollcall *r, int milliseconds)
{
	uint64_t end = milliseconds < 0 ? UINT64_MAX : rollcall_now_() + (uint64_t)milliseconds * 1000000;

	while (r->page_) {
		const uint32_t *current = (const uint32_t *)(const void *)(r->page_ + 8 * ROLLCALL_CURRENT_);
		uint64_t n = rollcall_word_(r, ROLLCALL_CURRENT_), now = rollcall_now_(), left;
		const struct rollcall_view *v = rollcall_current_(r);
		uint64_t epoch = v ? v->epoch : 0;
		uint32_t instance = v ? v->instance : 0;
		struct timespec timeout;

		if (epoch != r->reported_epoch_ || instance != r->reported_instance_) {
			r->reported_epoch_ = epoch;
			r->reported_instance_ = instance;
			return 1;
		}
		if (now >= end)
			return 0;
		if (now - r->reopened_at_ >= ROLLCALL_SECOND_ && (rollcall_retired(r) || !rollcall_valid(r))) {
			r->reopened_at_ = now;
			if (rollcall_reopen(r) && errno != ECONNREFUSED)
				return -1;
			continue;
		}
		left = end - now < ROLLCALL_SECOND_ ? end - now : ROLLCALL_SECOND_;
		timeout.tv_sec = (time_t)(left / ROLLCALL_SECOND_);
		timeout.tv_nsec = (long)(left % ROLLCALL_SECOND_);
		if (__BYTE_ORDER__ == __ORDER_BIG_ENDIAN__)
			current++; /* Wait on the low 32 bits. */
		if (!syscall(SYS_futex, current, 0 /* FUTEX_WAIT */, (uint32_t)n, &timeout, NULL, 0) || errno == EAGAIN ||
		    errno == ETIMEDOUT)
			continue;
		if (errno == EINTR || nanosleep(&timeout, NULL)) /* Fall back to polling if futexes are unavailable. */
			return rollcall_fail_(r, EINTR, "interrupted by a signal");
	}
	return rollcall_fail_(r, EBADF, "the view is closed");
}

/* ---- Watching the view and the lease. Watcher in the Go package implements the same algorithm. ---- */

/* Replaces the previous expiry time, which also makes the timer unreadable. */
static inline int rollcall_set_timer_(const struct rollcall_watcher_ *w, uint64_t nanoseconds)
{
	struct itimerspec t;

	memset(&t, 0, sizeof(t));
	t.it_value.tv_sec = (time_t)(nanoseconds / ROLLCALL_SECOND_);
	t.it_value.tv_nsec = (long)(nanoseconds % ROLLCALL_SECOND_);
	return timerfd_settime(w->timer, 0, &t, NULL);
}

static inline int rollcall_register_(const struct rollcall_watcher_ *w, int fd)
{
	struct epoll_event e;

	memset(&e, 0, sizeof(e));
	e.events = EPOLLIN;
	return epoll_ctl(w->epoll, EPOLL_CTL_ADD, fd, &e);
}

/* Connects to wake.sock without blocking. If that fails, the watcher stays disconnected. */
static inline void rollcall_dial_(struct rollcall *r)
{
	struct rollcall_watcher_ *w = &r->watcher_;
	struct sockaddr_un to;

	memset(&to, 0, sizeof(to));
	to.sun_family = AF_UNIX;
	memcpy(to.sun_path, r->socket_, sizeof(to.sun_path));
	memcpy(to.sun_path + strlen(to.sun_path) - strlen("view.sock"), "wake.sock", sizeof("wake.sock"));
	w->dialed_at = rollcall_now_();
	w->outdated = true;
	w->socket = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
	if (w->socket < 0)
		return;
	if (connect(w->socket, (struct sockaddr *)&to, sizeof(to)) || rollcall_is_foreign_(r) ||
	    rollcall_register_(w, w->socket)) {
		close(w->socket);
		w->socket = -1;
	}
}

/* Reads all bytes from the socket, and reports whether a running daemon has woken the watcher. */
static inline bool rollcall_drain_(struct rollcall_watcher_ *w)
{
	bool woken = false;
	char data[64];
	ssize_t n;

	if (w->socket < 0)
		return false;
	while ((n = recv(w->socket, data, sizeof(data), 0)) > 0)
		woken = w->accepted = true;
	if (n < 0 && errno == EAGAIN)
		return woken;
	/* Closing is not enough if a child process still has a copy of the descriptor. */
	epoll_ctl(w->epoll, EPOLL_CTL_DEL, w->socket, NULL);
	close(w->socket);
	w->socket = -1;
	w->accepted = false;
	return false;
}

/* Reports whether the state differs from the last report. lease must be the latest result of rollcall_lease. */
static inline bool rollcall_is_new_(const struct rollcall *r, uint64_t lease)
{
	const struct rollcall_watcher_ *w = &r->watcher_;
	const struct rollcall_view *v = r->view_;

	return !w->changed_at || w->valid != (lease > 0) || w->epoch != (v ? v->epoch : 0) ||
	       w->instance != (v ? v->instance : 0);
}

/* Empties the socket, and reconnects and reopens the pages if the daemon has been replaced. Returns 0 or -1. */
static inline int rollcall_follow_daemon_(struct rollcall *r)
{
	struct rollcall_watcher_ *w = &r->watcher_;

	if (rollcall_drain_(w) && w->outdated) {
		uintptr_t before = (uintptr_t)r->page_;

		if (rollcall_reopen(r) && errno != ECONNREFUSED)
			return -1;
		w->outdated = (uintptr_t)r->page_ == before;
	} else if (w->socket < 0 && rollcall_now_() - w->dialed_at >= ROLLCALL_SECOND_) {
		uint64_t lease = rollcall_lease(r);

		if (rollcall_is_new_(r, lease))
			return 0; /* Report the change first, because rollcall_reopen can block. */
		if ((!lease || rollcall_retired(r)) && rollcall_reopen(r) && errno != ECONNREFUSED)
			return -1;
		rollcall_dial_(r);
	}
	return 0;
}

/* Returns the nanoseconds after which the watcher must check even if the daemon does not wake it. */
static inline uint64_t rollcall_next_check_(const struct rollcall_watcher_ *w, uint64_t lease)
{
	const uint64_t first_recheck = ROLLCALL_SECOND_ / 100;
	const uint64_t longest = w->accepted ? ROLLCALL_SECOND_ : ROLLCALL_SECOND_ / 10;
	uint64_t next = w->accepted ? longest : lease;

	if (!lease) { /* The lease can return before the daemon has noticed its end. */
		next = rollcall_now_() - w->changed_at;
		next = next > first_recheck ? next : first_recheck;
	}
	return next < longest ? next : longest;
}

/*
 * rollcall_fd returns a descriptor for poll, select or epoll. Call rollcall_changed whenever it is readable. The
 * descriptor stays the same until rollcall_close. The caller must not read from it or close it. After fork, only one of
 * the two processes may use it. On failure, rollcall_fd returns -1 and sets r->error and errno.
 *
 * The daemon makes the descriptor readable when it notices a change, which can be later than the end of the lease, so
 * only rollcall_valid provides fencing. The descriptor also becomes readable once a second, in case the daemon has
 * stalled. If the daemon is not running, does not support watchers or has too many, the descriptor instead becomes
 * readable whenever the lease would end, and at least every 100 ms.
 */
static inline int rollcall_fd(struct rollcall *r)
{
	struct rollcall_watcher_ *w = &r->watcher_;

	if (!r->page_)
		return rollcall_fail_(r, EBADF, "the view is closed");
	if (w->started)
		return w->epoll;
	w->epoll = epoll_create1(EPOLL_CLOEXEC);
	if (w->epoll < 0)
		return rollcall_fail_(r, errno, "cannot create an epoll instance");
	w->timer = timerfd_create(CLOCK_BOOTTIME, TFD_CLOEXEC);
	if (w->timer < 0 || rollcall_register_(w, w->timer) || rollcall_set_timer_(w, 1)) {
		int number = errno;

		close(w->epoll);
		if (w->timer >= 0)
			close(w->timer);
		return rollcall_fail_(r, number, "cannot create a timer");
	}
	w->started = true;
	rollcall_dial_(r);
	return w->epoll;
}

/*
 * rollcall_changed returns 1 if the instance, the epoch or the validity of the view differs from when it last returned
 * 1, and otherwise 0. The first call returns 1. A slow caller skips intermediate states. It also resets the descriptor
 * of rollcall_fd, and follows a restarted daemon. On failure it returns -1 and sets r->error and errno.
 *
 * It does not wait for a change. It can block for a second if the daemon stalls while the watcher reconnects.
 */
static inline int rollcall_changed(struct rollcall *r)
{
	struct rollcall_watcher_ *w = &r->watcher_;
	uint64_t lease;
	bool changed;

	if (rollcall_fd(r) < 0 || rollcall_follow_daemon_(r))
		return -1;
	lease = rollcall_lease(r);
	changed = rollcall_is_new_(r, lease);
	if (changed) {
		w->changed_at = rollcall_now_();
		w->valid = lease > 0;
		w->epoch = r->view_ ? r->view_->epoch : 0;
		w->instance = r->view_ ? r->view_->instance : 0;
	}
	if (rollcall_set_timer_(w, rollcall_next_check_(w, lease)))
		return rollcall_fail_(r, errno, "cannot set the timer");
	return changed;
}

/*
 * rollcall_wait_change blocks until the view changes or its lease ends or returns, as rollcall_changed defines it. A
 * negative timeout waits forever. The return value is:
 *
 *   - 1 after a change, and for the first call
 *   - 0 if the timeout has expired
 *   - -1 on failure, with r->error and errno set; errno is EINTR after a signal
 */
static inline int rollcall_wait_change(struct rollcall *r, int milliseconds)
{
	const uint64_t end = milliseconds < 0 ? UINT64_MAX : rollcall_now_() + (uint64_t)milliseconds * 1000000;
	int changed;

	while (!(changed = rollcall_changed(r))) {
		struct pollfd events = {r->watcher_.epoll, POLLIN, 0};
		uint64_t now = rollcall_now_();

		if (now >= end)
			break;
		if (poll(&events, 1, milliseconds < 0 ? -1 : (int)((end - now + 999999) / 1000000)) < 0)
			return rollcall_fail_(r, errno, errno == EINTR ? "interrupted by a signal" : "cannot poll");
	}
	return changed;
}

/* ---- Lost nodes. ---- */

/*
 * struct rollcall_loss waits for a lost node. A node is lost if it has rebooted, or if it has been out of the view for
 * the grace period and does not answer. A child process applies that rule, so it is the same as for "rollcall run".
 */
struct rollcall_loss {
	int fd;		   /* becomes readable when rollcall_lost has a result; only poll it */
	const char *nodes; /* the lost nodes as the caller named them, separated by commas, or NULL */
	char error[512];   /* a description of the last failure */

	/* The remaining fields are private. */
	pid_t child_;
	char *line_;
};

/* rollcall_end_watch ends the child process, and releases w->nodes. It can be called repeatedly. */
static inline void rollcall_end_watch(struct rollcall_loss *w)
{
	if (w->fd >= 0) {
		shutdown(w->fd, SHUT_RDWR); /* The child exits at the end of its input. */
		close(w->fd);
	}
	while (w->child_ > 0 && waitpid(w->child_, NULL, 0) < 0 && errno == EINTR)
		;
	free(w->line_);
	w->fd = -1;
	w->child_ = 0;
	w->nodes = w->line_ = NULL;
}

static inline int rollcall_fail_watch_(struct rollcall_loss *w, int number, const char *error)
{
	w->error[0] = 0;
	strncat(w->error, error, sizeof(w->error) - 1);
	rollcall_end_watch(w);
	errno = number;
	return -1;
}

/* Reads the child's next line into w->line_, and fails unless it begins with the given word. */
static inline int rollcall_expect_(struct rollcall_loss *w, const char *word)
{
	size_t length = 0, capacity = 0;
	char next = 0;

	while (next != '\n') {
		ssize_t n = read(w->fd, &next, 1);

		if (n < 0 && errno == EINTR)
			continue;
		if (n <= 0)
			return rollcall_fail_watch_(w, EPIPE, "rollcall has exited: it must be in PATH, and have version 0.6 or later");
		if (length == capacity) {
			char *larger = (char *)realloc(w->line_, capacity = 2 * capacity + 64);

			if (!larger)
				return rollcall_fail_watch_(w, ENOMEM, "out of memory");
			w->line_ = larger;
		}
		w->line_[length++] = next;
	}
	w->line_[length - 1] = 0;
	if (!strncmp(w->line_, word, strlen(word)))
		return 0;
	return rollcall_fail_watch_(w, strncmp(w->line_, "unknown ", 8) ? EIO : ENOENT,
				    strchr(w->line_, ' ') ? strchr(w->line_, ' ') + 1 : w->line_);
}

/*
 * rollcall_watch_loss starts to watch the nodes of a hostlist, such as "cn[001-064],login1.example.org". It blocks
 * until this node has a valid view, and only the time afterwards counts. The socket is as for rollcall_open. The
 * command rollcall must be in PATH. w does not need to be initialized.
 *
 * It returns 0 on success. The caller must then call rollcall_end_watch eventually. On failure it returns -1 and sets
 * w->error and errno. errno is ENOENT only if a name belongs to no node.
 */
static inline int rollcall_watch_loss(struct rollcall_loss *w, const char *socket, const char *nodeset)
{
	const char *words[] = {"rollcall", "report-loss", "--socket", NULL, "--", NULL, NULL};
	char *argv[sizeof(words) / sizeof(*words)];
	posix_spawn_file_actions_t actions;
	int ends[2], failure;

	memset(w, 0, sizeof(*w));
	w->fd = -1;
	words[3] = rollcall_socket_(socket);
	words[5] = nodeset;
	memcpy(argv, words, sizeof(argv)); /* posix_spawnp does not change the words. */
	if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends))
		return rollcall_fail_watch_(w, errno, "cannot create a socket");
	w->fd = ends[0];
	failure = posix_spawn_file_actions_init(&actions);
	if (!failure) {
		failure = posix_spawn_file_actions_adddup2(&actions, ends[1], STDIN_FILENO) ||
			  posix_spawn_file_actions_adddup2(&actions, ends[1], STDOUT_FILENO) ||
			  posix_spawnp(&w->child_, argv[0], &actions, NULL, argv, environ);
		posix_spawn_file_actions_destroy(&actions);
	}
	close(ends[1]);
	if (failure)
		return rollcall_fail_watch_(w, ENOEXEC, "cannot start rollcall: check that it is in PATH");
	return rollcall_expect_(w, "watching");
}

/*
 * rollcall_lost blocks until at least one of the watched nodes is lost. A negative timeout waits forever. A loss ends
 * the watch, so start another for the remaining nodes. The return value is:
 *
 *   - 1 if w->nodes lists lost nodes
 *   - 0 if the timeout has expired, or if a signal has interrupted a wait with a timeout
 *   - -1 on failure, with w->error and errno set
 */
static inline int rollcall_lost(struct rollcall_loss *w, int milliseconds)
{
	struct pollfd events = {w->fd, POLLIN, 0};

	if (w->nodes)
		return 1;
	if (w->fd < 0)
		return rollcall_fail_watch_(w, EBADF, "the watch has ended");
	if (milliseconds >= 0 && poll(&events, 1, milliseconds) <= 0)
		return 0;
	if (rollcall_expect_(w, "lost "))
		return -1;
	w->nodes = w->line_ + strlen("lost ");
	return 1;
}

#endif
