/* SPDX-License-Identifier: Apache-2.0 */
/*
 * An MPI job that takes one step per second until the file "hold" is removed. It knows nothing of Rollcall.
 *
 * In each step, the ranks together add the numbers 1 to 100 to a sum, so the sum shows whether any work was lost or
 * repeated. Rank 0 writes a checkpoint after each step, and a new start continues from there.
 */
#include <mpi.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

enum { STEP, SUM, FIELDS };

/* add sums the values of all ranks. It sleeps while it waits, because the VMs share the CPUs. */
static void add(long *values, int count)
{
	MPI_Request request;
	int done;

	MPI_Iallreduce(MPI_IN_PLACE, values, count, MPI_LONG, MPI_SUM, MPI_COMM_WORLD, &request);
	while (MPI_Test(&request, &done, MPI_STATUS_IGNORE), !done)
		usleep(100000);
}

static void save(const long *state)
{
	FILE *f = fopen("checkpoint.new", "w");

	if (!f || fprintf(f, "%ld %ld\n", state[STEP], state[SUM]) < 0 || fclose(f) || rename("checkpoint.new", "checkpoint")) {
		perror("write the checkpoint");
		exit(1);
	}
}

/* load leaves the state unchanged if there is no checkpoint. */
static void load(long *state)
{
	FILE *f = fopen("checkpoint", "r");

	if (f && (fscanf(f, "%ld %ld", &state[STEP], &state[SUM]) != FIELDS || fclose(f))) {
		perror("read the checkpoint");
		exit(1);
	}
}

/* is_held opens the file, because that bypasses the caches of NFS. */
static int is_held(void)
{
	FILE *f = fopen("hold", "r");

	return f && !fclose(f);
}

int main(int argc, char **argv)
{
	long state[FIELDS] = {0};
	int rank, size;

	MPI_Init(&argc, &argv);
	MPI_Comm_rank(MPI_COMM_WORLD, &rank);
	MPI_Comm_size(MPI_COMM_WORLD, &size);
	setlinebuf(stdout);
	if (rank == 0) {
		load(state);
		printf("app: started on %d ranks at step %ld\n", size, state[STEP]);
	}
	for (int held = 1; held; sleep(1)) {
		long shares[2] = {0, rank == 0 && is_held()};

		for (int n = 1 + rank; n <= 100; n += size)
			shares[0] += n;
		add(shares, 2);
		held = shares[1];
		state[STEP]++;
		state[SUM] += shares[0];
		if (rank == 0)
			save(state);
	}
	if (rank == 0)
		printf("app: the sum is %s\n", state[SUM] == 5050 * state[STEP] ? "correct" : "wrong");
	return MPI_Finalize();
}
