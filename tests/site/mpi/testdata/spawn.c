/* The first rank starts one worker for each free slot. Each process records its start as primes.c does, and sleeps. */
#include <mpi.h>
#include <stdio.h>
#include <time.h>
#include <unistd.h>

int main(int argc, char **argv)
{
	MPI_Comm parent, workers;
	struct timespec now;
	char host[64];
	int *slots, found;
	FILE *events;

	MPI_Init(&argc, &argv);
	MPI_Comm_get_parent(&parent);
	MPI_Comm_get_attr(MPI_COMM_WORLD, MPI_UNIVERSE_SIZE, &slots, &found);
	if (parent == MPI_COMM_NULL)
		MPI_Comm_spawn(argv[0], MPI_ARGV_NULL, *slots - 1, MPI_INFO_NULL, 0, MPI_COMM_SELF, &workers, MPI_ERRCODES_IGNORE);
	gethostname(host, sizeof(host));
	clock_gettime(CLOCK_BOOTTIME, &now);
	events = fopen("events", "a");
	fprintf(events, "%lld %s %d start 0\n", now.tv_sec * 1000000000LL + now.tv_nsec, host, getpid());
	fclose(events);
	sleep(600);
	return 1;
}
