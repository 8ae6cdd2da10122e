/* SPDX-License-Identifier: Apache-2.0 */
/* This program reads one command per line and answers it with rollcall.h. argv[1] is the path of the API socket. */
#include <rollcall.h>

#include <inttypes.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <stdio.h>
#include <sys/prctl.h>

/*
 * bench prints the cost of a query in nanoseconds. It reports the best of many rounds, because other processes share
 * the CPU.
 */
static void bench(struct rollcall *r, const char *what)
{
	const uint64_t times = 100000;
	uint64_t best = UINT64_MAX, round, i, yes;

	for (round = 0; round < 100; round++) {
		uint64_t began = rollcall_now_(), took;

		for (i = yes = 0; i < times; i++)
			yes += *what == 'v' ? rollcall_valid(r) : *what == 'a' ? rollcall_alive(r, "n17") : rollcall_has(r, "n17");
		took = rollcall_now_() - began;
		if (yes == times && took < best)
			best = took;
	}
	printf("%.1f\n", (double)best / (double)times);
}

static void show(struct rollcall *r)
{
	struct rollcall_view *v = rollcall_members(r);
	uint32_t i;

	printf("valid %d retired %d epoch %" PRIu64, rollcall_valid(r), rollcall_retired(r), rollcall_epoch(r));
	if (v)
		printf(" instance %" PRIu32 " cluster %s leader %s", v->instance, v->cluster, v->leader);
	for (i = 0; v && i < v->count; i++) {
		const struct rollcall_member *m = &v->members[i];

		printf(" | %s %d %d %" PRIu64 " %d%d", m->name, m->group, m->slot, m->incarnation, rollcall_has(r, m->name),
		       rollcall_alive(r, m->name));
	}
	printf("\n");
	free(v);
}

/*
 * query_under_seccomp runs queries under a seccomp filter that allows only write and exit. Strict seccomp mode would
 * not work, because on x86 it also disables the time stamp counter, which the clock needs.
 */
static void query_under_seccomp(struct rollcall *r)
{
	struct sock_filter allowed[] = {
		BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
		BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_write, 2, 0),
		BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_exit, 1, 0),
		BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_KILL_PROCESS),
		BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
	};
	struct sock_fprog filter = {sizeof(allowed) / sizeof(*allowed), allowed};
	int i, yes = 0;

	if (prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) || prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &filter))
		return;
	for (i = 0; i < 100000; i++)
		yes += rollcall_valid(r) && rollcall_alive(r, "n3") && rollcall_gone(r, "n30") && !rollcall_has(r, "n30") && rollcall_epoch(r) == 7;
	if (write(1, yes == i ? "yes\n" : "no\n", yes == i ? 4 : 3) > 0)
		syscall(SYS_exit, 0);
}

/* print_change prints the result of rollcall_changed or rollcall_wait_change. */
static void print_change(struct rollcall *r, int changed)
{
	if (changed > 0)
		printf("epoch %" PRIu64 " valid %d\n", rollcall_epoch(r), rollcall_valid(r));
	else
		printf("%s\n", changed ? r->error : "timeout");
}

/* poll_once polls the descriptor, and prints whether it became readable and what rollcall_changed returned. */
static void poll_once(struct rollcall *r, int milliseconds)
{
	struct pollfd events = {rollcall_fd(r), POLLIN, 0};
	int readable = poll(&events, 1, milliseconds);

	printf("readable %d changed %d\n", readable, readable > 0 ? rollcall_changed(r) : 0);
}

/* print_difference prints the nodes that were removed and that joined since the view *last, which it then replaces. */
static void print_difference(struct rollcall *r, struct rollcall_view **last)
{
	struct rollcall_view *v = rollcall_members(r);
	const struct rollcall_member *m;

	for (m = NULL; (m = rollcall_next_missing(*last, v, m));)
		printf("-%s", m->name);
	for (m = NULL; (m = rollcall_next_missing(v, *last, m));)
		printf("+%s", m->name);
	printf("\n");
	free(*last);
	*last = v;
}

int main(int argc, char **argv)
{
	struct rollcall r;
	struct rollcall_view *last = NULL;
	char line[512];

	if (rollcall_open(&r, argc > 1 ? argv[1] : NULL)) {
		printf("%s\n", r.error);
		return 1;
	}
	printf("open\n");
	while (fflush(stdout), fgets(line, sizeof(line), stdin)) {
		char *what;

		line[strcspn(line, "\n")] = 0;
		what = strchr(line, ' ');
		what = what ? what + 1 : line + strlen(line);
		switch (line[0]) {
		case 's': /* show */
			show(&r);
			break;
		case 'h': /* has NAME */
			printf("%d\n", rollcall_has(&r, what));
			break;
		case 'w': /* wait MILLISECONDS */
			switch (rollcall_wait(&r, atoi(what))) {
			case 1:
				printf("epoch %" PRIu64 "\n", rollcall_epoch(&r));
				break;
			case 0:
				printf("timeout\n");
				break;
			default:
				printf("%s\n", r.error);
			}
			break;
		case 'c': /* change MILLISECONDS */
			print_change(&r, rollcall_wait_change(&r, atoi(what)));
			break;
		case 'e': /* epoch */
			print_change(&r, 1);
			break;
		case 'p': /* poll MILLISECONDS */
			poll_once(&r, atoi(what));
			break;
		case 'g': /* gone NAME */
			printf("%d\n", rollcall_gone(&r, what));
			break;
		case 'n': /* node */
			if (rollcall_node(&r))
				printf("%s %" PRId64 "\n", rollcall_node(&r), rollcall_grace_period(&r));
			else
				printf("%s\n", errno == ENOTSUP && rollcall_grace_period(&r) < 0 ? "unsupported" : r.error);
			break;
		case 'd': /* difference */
			print_difference(&r, &last);
			break;
		case 'r': /* reopen */
			printf("%s\n", rollcall_reopen(&r) ? r.error : "open");
			break;
		case 'j': /* jail */
			query_under_seccomp(&r);
			return 1;
		case 'b': /* bench valid, has or alive */
			bench(&r, what);
			break;
		}
	}
	free(last);
	rollcall_close(&r);
	return rollcall_valid(&r) || rollcall_members(&r) || !rollcall_retired(&r);
}
