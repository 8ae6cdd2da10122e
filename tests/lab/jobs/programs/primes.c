/* SPDX-License-Identifier: Apache-2.0 */
/*
 * An MPI job that counts the primes below 1,000,000 in 100 steps, on any number of ranks. It knows nothing of Rollcall.
 * Rank 0 writes a checkpoint every 25 steps, and a new start continues from the last checkpoint. If ULFM is
 * defined, the job survives the failure of a rank without a new start.
 *
 * The job keeps these files in its working directory:
 *
 *   checkpoint   the next step and the count so far
 *   events       one line for each thing that a rank does; see event.go
 *   hold         while this file exists, the job repeats step 60, so that it cannot finish before a test's fault
 */
#include <fcntl.h>
#include <mpi.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>
#ifdef ULFM
#include <mpi-ext.h>
#endif

enum { STEPS = 100, NUMBERS_PER_STEP = 10000, CHECKPOINT_STEPS = 25, HELD_STEP = 60 };

struct state {
	long step, primes;
};

static int events;
static char host[64];

/* record appends a line to the file of events. */
static void record(const char *kind, long value)
{
	struct timespec now;
	char line[160];
	int length;

	clock_gettime(CLOCK_BOOTTIME, &now);
	length = snprintf(line, sizeof(line), "%lld %s %d %s %ld\n", now.tv_sec * 1000000000LL + now.tv_nsec, host,
			  getpid(), kind, value);
	if (write(events, line, length) != length)
		_exit(1);
}

/* on_sigterm records the signal. If the file "stubborn" exists, the rank continues until it is killed. */
static void on_sigterm(int number)
{
	record("signal", number);
	if (access("stubborn", F_OK))
		_exit(128 + number);
}

static int is_prime(long n)
{
	for (long divisor = 2; divisor * divisor <= n; divisor++)
		if (n % divisor == 0)
			return 0;
	return n > 1;
}

/* count returns the number of primes in this rank's share of a step. */
static long count(MPI_Comm comm, long step)
{
	long first = step * NUMBERS_PER_STEP, primes = 0;
	int rank, size;

	MPI_Comm_rank(comm, &rank);
	MPI_Comm_size(comm, &size);
	for (long n = first + rank; n < first + NUMBERS_PER_STEP; n += size)
		primes += is_prime(n);
	return primes;
}

/* await sleeps until a request is complete. MPI_Wait would spin, and all nodes of a lab share the CPUs. */
static int await(MPI_Request *request)
{
	int done = 0, error;

	while (!(error = MPI_Test(request, &done, MPI_STATUS_IGNORE)) && !done)
		usleep(1000);
	return error;
}

static void save(const struct state *s)
{
	FILE *f = fopen("checkpoint.new", "w");

	if (!f || fprintf(f, "%ld %ld\n", s->step, s->primes) < 0 || fclose(f) || rename("checkpoint.new", "checkpoint")) {
		perror("write the checkpoint");
		exit(1);
	}
	record("checkpoint", s->step);
}

/* load returns the state in the last checkpoint, or the initial state if there is no checkpoint. */
static struct state load(void)
{
	FILE *f = fopen("checkpoint", "r");
	struct state s = {0, 0};

	if (f && (fscanf(f, "%ld %ld", &s.step, &s.primes) != 2 || fclose(f))) {
		perror("read the checkpoint");
		exit(1);
	}
	return s;
}

/* compute runs the steps from the last checkpoint to the end. It returns the first MPI error, or 0. */
static int compute(MPI_Comm comm)
{
	struct state s = load();
	int rank, size, error;

	MPI_Comm_rank(comm, &rank);
	MPI_Comm_size(comm, &size);
	record("start", size);
	while (s.step < STEPS) {
		/* The ranks add up their counts, and their votes for repeating the step. */
		long own[2] = {count(comm, s.step), s.step == HELD_STEP && !access("hold", F_OK)}, sum[2];
		MPI_Request request;

		if ((error = MPI_Iallreduce(own, sum, 2, MPI_LONG, MPI_SUM, comm, &request)) || (error = await(&request)))
			return error;
		record("step", s.step);
		if (sum[1]) {
			usleep(50000);
			continue;
		}
		s = (struct state){s.step + 1, s.primes + sum[0]};
		if (rank == 0 && s.step % CHECKPOINT_STEPS == 0)
			save(&s);
	}
	if (rank == 0) {
		record("result", s.primes);
		printf("There are %ld primes below %d.\n", s.primes, STEPS * NUMBERS_PER_STEP);
	}
	return 0;
}

#ifdef ULFM
/* run computes until the job is complete. After each failure, it continues with the ranks that are left. */
static void run(MPI_Comm comm)
{
	MPI_Comm_set_errhandler(comm, MPI_ERRORS_RETURN);
	while (compute(comm)) {
		int before, after;

		MPI_Comm_size(comm, &before);
		MPIX_Comm_revoke(comm);
		if (MPIX_Comm_shrink(comm, &comm))
			exit(1);
		MPI_Comm_size(comm, &after);
		/* Only a majority may continue. Otherwise each side of a broken network could run its own copy. */
		if (2 * after <= before)
			exit(1);
	}
}
#else
/* run computes until the job is complete. By default, MPI errors are fatal. */
static void run(MPI_Comm comm)
{
	compute(comm);
}
#endif

#if defined(MPICH_NUMVERSION) && MPICH_NUMVERSION < 40200000
/*
 * ucp_disconnect_nb replaces the UCX function of that name, and reports immediate success. Before version 4.2, MPICH
 * often deadlocks in MPI_Finalize over TCP, because it waits for replies from ranks that no longer read their sockets.
 * See https://github.com/pmodels/mpich/pull/6596.
 */
void *ucp_disconnect_nb(void *endpoint)
{
	return NULL;
}
#endif

int main(int argc, char **argv)
{
	gethostname(host, sizeof(host) - 1);
	host[strcspn(host, ".")] = '\0';
	if ((events = open("events", O_WRONLY | O_APPEND | O_CREAT, 0644)) < 0) {
		perror("open the file of events");
		return 1;
	}
	MPI_Init(&argc, &argv);
	signal(SIGTERM, on_sigterm);
	run(MPI_COMM_WORLD);
	return MPI_Finalize();
}
