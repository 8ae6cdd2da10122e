/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Who is in the cluster, for programs in C99 or C++11 on 64-bit Linux. There is nothing to link.
 *
 * Between rollcall_open and rollcall_close all questions are answered from memory that the daemon and the kernel
 * keep up to date, without a system call; a view that has changed is decoded by the next question. Act on a view
 * only while rollcall_valid: a node that was removed knows so from its own clock before the others go on without it.
 * That does not hold in a process with a time namespace of its own.
 *
 * A daemon that is restarted publishes in other pages. Call rollcall_reopen now and then while rollcall_valid is
 * false or rollcall_retired is true; rollcall_wait does so by itself.
 *
 * One thread at a time may use a struct rollcall. Others open their own.
 *
 * Names that end with an underscore are this file's own. Its twin in Go is rollcall/view/publish.Reader.
 */
#ifndef ROLLCALL_H
#define ROLLCALL_H

#if !defined(_GNU_SOURCE) && !defined(_DEFAULT_SOURCE)
#define _DEFAULT_SOURCE 1 /* for syscall and clock_gettime with -std=c99 */
#endif

#include <errno.h>
#include <fcntl.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <sys/un.h>
#include <time.h>
#include <unistd.h>

#if defined(__GLIBC__) && !defined(__USE_MISC)
#error "rollcall.h: include it first, or define _DEFAULT_SOURCE"
#endif
#if UINTPTR_MAX < UINT64_MAX
#error "rollcall.h: the pages are read in words of 64 bits"
#endif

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

struct rollcall_view {
	const char *cluster;
	const char *leader; /* as far as this node knows, "" for none */
	uint64_t epoch;	    /* the view's number … */
	uint32_t instance;  /* … in this life of the cluster */
	uint32_t count;
	struct rollcall_member *members; /* by group, then slot */
	uint32_t *index_;		 /* members by the hash of their names, plus 1 */
	uint32_t mask_;
};

/* The view page: words of 64 bits in the host's byte order. */
enum {
	ROLLCALL_MAGIC_ = 0,
	ROLLCALL_CAPACITY_ = 1, /* bytes of each buffer */
	ROLLCALL_CURRENT_ = 2,	/* counts publications; its lowest bit tells the buffer */
	ROLLCALL_RETIRED_ = 4,
	ROLLCALL_HEADER_ = 8 /* words */
};

/* What a publication tells of the register page. */
enum {
	ROLLCALL_VERSION_, /* offsets of a uint32_t */
	ROLLCALL_STATE_,
	ROLLCALL_INSTANCE_,
	ROLLCALL_COMMITTED_, /* offsets of a uint64_t */
	ROLLCALL_DIGEST_,
	ROLLCALL_BEAT_AT_,
	ROLLCALL_LEASE_UNTIL_,
	ROLLCALL_UPPER_UNTIL_,
	ROLLCALL_MEMBER_, /* a member's state */
	ROLLCALL_FIELDS_
};

struct rollcall {
	const char *error; /* why the last call that failed did so */

	/* The rest is this file's own. */
	char socket_[sizeof(((struct sockaddr_un *)0)->sun_path)];
	const unsigned char *page_, *register_;
	size_t page_size_, register_size_;
	struct rollcall_view *view_; /* of publication number_ */
	uint64_t number_, seq_, digest_;
	uint32_t at_[ROLLCALL_FIELDS_];
	uint64_t told_epoch_, looked_;
	uint32_t told_instance_;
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

/* ---- Decoding a publication: numbers are big endian there. ---- */

struct rollcall_text_ {
	unsigned char *at, *end; /* at is NULL once the text was too short */
};

static inline uint64_t rollcall_number_(struct rollcall_text_ *t, int bytes)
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

/* Moves a name to where its length was, which leaves a byte for the zero that ends it. */
static inline const char *rollcall_name_(struct rollcall_text_ *t)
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

/* Returns the member of that name, or NULL. */
static inline const struct rollcall_member *rollcall_find(const struct rollcall_view *v, const char *name)
{
	uint32_t i, at;

	for (i = rollcall_hash_(name); (at = v->index_[i & v->mask_]) != 0; i++)
		if (!strcmp(v->members[at - 1].name, name))
			return &v->members[at - 1];
	return NULL;
}

/* Makes a view of an encoded one, in one piece of memory; NULL when it is none, or memory is short. */
static inline struct rollcall_view *rollcall_decode_(const unsigned char *from, size_t size)
{
	const size_t member_min = 1 + 2 + 2 + 8;
	size_t most = size / member_min, slots = 2, i;
	struct rollcall_view *v;
	struct rollcall_text_ t;

	while (slots < 2 * most)
		slots *= 2;
	v = (struct rollcall_view *)calloc(1, sizeof(*v) + most * sizeof(*v->members) + slots * sizeof(*v->index_) + size);
	if (!v)
		return NULL;
	v->members = (struct rollcall_member *)(v + 1);
	v->index_ = (uint32_t *)(v->members + most);
	v->mask_ = (uint32_t)(slots - 1);
	t.at = (unsigned char *)(v->index_ + slots);
	t.end = t.at + size;
	memcpy(t.at, from, size);

	if (rollcall_number_(&t, 1) != 1) /* the encoding's version */
		t.at = NULL;
	v->cluster = rollcall_name_(&t);
	v->instance = (uint32_t)rollcall_number_(&t, 4);
	rollcall_number_(&t, 4); /* group and generation at the top */
	v->epoch = rollcall_number_(&t, 8);
	v->leader = rollcall_name_(&t);
	v->count = (uint32_t)rollcall_number_(&t, 4);
	for (i = 0; i < v->count && i < most && t.at; i++) {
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

/* ---- Reading the pages. ---- */

/*
 * Copies the current publication, which the daemon may replace meanwhile, and reads its head into r. Returns the
 * view, NULL for none; fails when there is one that cannot be read.
 */
static inline int rollcall_fetch_(struct rollcall *r, struct rollcall_view **view)
{
	const size_t head = 4 * ROLLCALL_FIELDS_ + 2 * 8;
	const uint64_t room = ((r->page_size_ / 8 - ROLLCALL_HEADER_) / 2 - 1) * 8;
	struct rollcall_text_ t;
	int tries, i;

	*view = NULL;
	for (tries = 0; tries < 100; tries++) {
		uint64_t n = rollcall_word_(r, ROLLCALL_CURRENT_);
		size_t from = 8 * ROLLCALL_HEADER_ + (n & 1 ? room + 8 : 0), at;
		uint64_t size = rollcall_load_(r->page_, from);
		unsigned char *copy;

		if (size > room) {
			if (rollcall_word_(r, ROLLCALL_CURRENT_) == n)
				break;
			continue;
		}
		copy = (unsigned char *)malloc(size + 8);
		if (!copy)
			return rollcall_fail_(r, ENOMEM, "no memory for the view");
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
	return rollcall_fail_(r, EPROTO, "the view cannot be read: use the rollcall.h that belongs to the daemon");
}

static inline const struct rollcall_view *rollcall_current_(struct rollcall *r)
{
	if (r->page_ && r->number_ != rollcall_word_(r, ROLLCALL_CURRENT_)) {
		free(r->view_);
		rollcall_fetch_(r, &r->view_);
	}
	return r->view_;
}

/* Reads from the register how long the view of r may be trusted. The kernel writes it for less than a microsecond. */
static inline uint64_t rollcall_trusted_(const struct rollcall *r)
{
	const unsigned char *reg = r->register_;
	const uint32_t *at = r->at_;
	int tries;

	for (tries = 0; tries < 10000; tries++) {
		uint32_t version = rollcall_load32_(reg, at[ROLLCALL_VERSION_]); /* odd while it is written */
		bool member = rollcall_load32_(reg, at[ROLLCALL_STATE_]) == at[ROLLCALL_MEMBER_];
		uint32_t instance = rollcall_load32_(reg, at[ROLLCALL_INSTANCE_]);
		uint64_t committed = rollcall_load_(reg, at[ROLLCALL_COMMITTED_]);
		uint64_t digest = rollcall_load_(reg, at[ROLLCALL_DIGEST_]);
		uint64_t until = rollcall_load_(reg, at[ROLLCALL_LEASE_UNTIL_]);
		uint64_t upper = rollcall_load_(reg, at[ROLLCALL_UPPER_UNTIL_]), now;

		if (version % 2 || rollcall_load32_(reg, at[ROLLCALL_VERSION_]) != version)
			continue;
		if (!member || instance != r->view_->instance || committed > r->seq_)
			return 0;
		if (committed == r->seq_ && digest != r->digest_ && digest) /* what was decided has other content */
			return 0;
		until = upper < until ? upper : until;
		now = rollcall_now_();
		return until > now ? until - now : 0;
	}
	return 0;
}

/* ---- What programs ask. ---- */

/* For how many nanoseconds the current view may be trusted without hearing more; 0: not at all. */
static inline uint64_t rollcall_lease(struct rollcall *r)
{
	int tries;

	for (tries = 0; tries < 100; tries++) {
		uint64_t lease = rollcall_current_(r) ? rollcall_trusted_(r) : 0;

		/* A view that was replaced while its lease was read does not count. */
		if (lease || !r->view_ || r->number_ == rollcall_word_(r, ROLLCALL_CURRENT_))
			return lease;
	}
	return 0;
}

/* Whether this node is a member and may trust the current view. */
static inline bool rollcall_valid(struct rollcall *r)
{
	return rollcall_lease(r) > 0;
}

/* Whether a node of that name is in the current view. */
static inline bool rollcall_has(struct rollcall *r, const char *name)
{
	const struct rollcall_view *v = rollcall_current_(r);

	return v && rollcall_find(v, name);
}

/* Whether it is, and the view may be trusted. */
static inline bool rollcall_alive(struct rollcall *r, const char *name)
{
	return rollcall_lease(r) && rollcall_find(r->view_, name);
}

/* The current view's number, 0 when there is none. */
static inline uint64_t rollcall_epoch(struct rollcall *r)
{
	const struct rollcall_view *v = rollcall_current_(r);

	return v ? v->epoch : 0;
}

/* The current view with all its members, NULL when there is none. It is the caller's: free() it. */
static inline struct rollcall_view *rollcall_members(struct rollcall *r)
{
	struct rollcall_view *v;

	rollcall_current_(r);
	v = r->view_;
	r->view_ = NULL;
	r->number_ = ~r->number_; /* so the next question decodes it again */
	return v;
}

/* Whether the daemon gave these pages up: rollcall_reopen. */
static inline bool rollcall_retired(const struct rollcall *r)
{
	return !r->page_ || rollcall_word_(r, ROLLCALL_RETIRED_);
}

/* ---- Getting the pages, by system calls. ---- */

/* Lets go of the pages. From then on there is no view. */
static inline void rollcall_close(struct rollcall *r)
{
	if (r->page_)
		munmap((void *)r->page_, r->page_size_);
	if (r->register_)
		munmap((void *)r->register_, r->register_size_);
	free(r->view_);
	r->page_ = r->register_ = NULL;
	r->view_ = NULL;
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

/* Receives the daemon's message: a magic number, the pages' sizes, and beside them their descriptors. */
static inline int rollcall_receive_(struct rollcall *r, int s)
{
	union {
		struct cmsghdr head;
		char space[CMSG_SPACE(2 * sizeof(int))];
	} control;
	unsigned char hello[24];
	struct rollcall_text_ t = {hello, hello + sizeof(hello)};
	struct iovec io = {hello, sizeof(hello)};
	struct cmsghdr *c;
	struct msghdr m;
	int fds[2] = {-1, -1};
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
	c = CMSG_FIRSTHDR(&m);
	if (c && c->cmsg_level == SOL_SOCKET && c->cmsg_type == SCM_RIGHTS)
		memcpy(fds, CMSG_DATA(c), c->cmsg_len - CMSG_LEN(0));
	if (n == sizeof(hello) && fds[1] >= 0 && rollcall_number_(&t, 8) == UINT64_C(0x5243504147455331)) { /* "RCPAGES1" */
		r->page_size_ = rollcall_number_(&t, 8);
		r->register_size_ = rollcall_number_(&t, 8);
		r->page_ = rollcall_map_(fds[0], r->page_size_);
		r->register_ = rollcall_map_(fds[1], r->register_size_);
	}
	if (fds[0] >= 0)
		close(fds[0]);
	if (fds[1] >= 0)
		close(fds[1]);
	if (!r->page_ || !r->register_)
		return rollcall_fail_(r, EPROTO, "the pages cannot be mapped: it is no rollcalld, or one of another version");
	if (rollcall_word_(r, ROLLCALL_MAGIC_) != UINT64_C(0x5243564945573032) || /* "RCVIEW02" */
	    rollcall_word_(r, ROLLCALL_CAPACITY_) != ((r->page_size_ / 8 - ROLLCALL_HEADER_) / 2 - 1) * 8)
		return rollcall_fail_(r, EPROTO, "page of another layout: use the rollcall.h that belongs to the daemon");
	return rollcall_fetch_(r, &r->view_);
}

/*
 * Gets the pages anew. Returns 0, or -1 with the reason in r->error and errno, ECONNREFUSED while no daemon answers;
 * r stays as it was then. So it does when a daemon that has just started has no view yet, while that of r is valid.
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
		return rollcall_fail_(r, errno, "no socket can be opened");
	setsockopt(s, SOL_SOCKET, SO_SNDTIMEO, &second, sizeof(second));
	setsockopt(s, SOL_SOCKET, SO_RCVTIMEO, &second, sizeof(second));
	do
		status = connect(s, (struct sockaddr *)&to, sizeof(to));
	while (status && errno == EINTR);
	if (status)
		rollcall_fail_(&next, ECONNREFUSED, "nobody answers: is rollcalld running, and is this its directory?");
	else
		status = rollcall_receive_(&next, s);
	close(s);
	if (status || (!next.view_ && rollcall_valid(r))) {
		int number = errno;

		rollcall_close(&next);
		return status ? rollcall_fail_(r, number, next.error) : 0;
	}
	rollcall_close(r);
	*r = next;
	return 0;
}

/*
 * Maps the view of the daemon whose API listens at socket; NULL means /run/rollcall/rollcall.sock. Returns 0, or -1
 * with the reason in r->error and errno. r need not be initialised, and is to be closed only after success.
 */
static inline int rollcall_open(struct rollcall *r, const char *socket)
{
	const char *slash, *name = "view.sock";
	size_t dir;

	memset(r, 0, sizeof(*r));
	socket = socket && *socket ? socket : "/run/rollcall/rollcall.sock";
	slash = strrchr(socket, '/');
	dir = slash ? (size_t)(slash - socket) + 1 : 0;
	if (dir + strlen(name) >= sizeof(r->socket_))
		return rollcall_fail_(r, ENAMETOOLONG, "the socket's path is too long");
	memcpy(r->socket_, socket, dir);
	memcpy(r->socket_ + dir, name, strlen(name));
	return rollcall_reopen(r);
}

/*
 * Sleeps until the current view is another than when it returned 1 last, at first until there is one. Views that were
 * replaced meanwhile are passed over. Returns 1 then, 0 after so many milliseconds (-1: never), and -1 with the reason
 * in r->error and errno, EINTR after a signal.
 *
 * The kernel wakes it at a change. Once a second it looks by itself whether the daemon was restarted.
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
		struct timespec nap;

		if (epoch != r->told_epoch_ || instance != r->told_instance_) {
			r->told_epoch_ = epoch;
			r->told_instance_ = instance;
			return 1;
		}
		if (now >= end)
			return 0;
		if (now - r->looked_ >= ROLLCALL_SECOND_ && (rollcall_retired(r) || !rollcall_valid(r))) {
			r->looked_ = now;
			if (rollcall_reopen(r) && errno != ECONNREFUSED)
				return -1;
			continue;
		}
		left = end - now < ROLLCALL_SECOND_ ? end - now : ROLLCALL_SECOND_;
		nap.tv_sec = (time_t)(left / ROLLCALL_SECOND_);
		nap.tv_nsec = (long)(left % ROLLCALL_SECOND_);
		if (__BYTE_ORDER__ == __ORDER_BIG_ENDIAN__)
			current++; /* the half that changes */
		if (!syscall(SYS_futex, current, 0 /* FUTEX_WAIT */, (uint32_t)n, &nap, NULL, 0) || errno == EAGAIN ||
		    errno == ETIMEDOUT)
			continue;
		if (errno == EINTR || nanosleep(&nap, NULL)) /* this kernel lets nobody wait for the page */
			return rollcall_fail_(r, EINTR, "a signal came");
	}
	return rollcall_fail_(r, EBADF, "the view is closed");
}

#endif
