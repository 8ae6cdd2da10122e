/* SPDX-License-Identifier: Apache-2.0 */
/*
 * ulfm-notify reports the ranks of lost nodes to an Open MPI 5 job, so that a program that uses ULFM can continue
 * without them. It is a PMIx tool, and must run on the host of mpirun as the same user:
 *
 *	rollcall run --hostfile hosts --restart 3 --min-nodes 1 -- ./ulfm-notify PID-OF-MPIRUN
 *
 * The wrapper starts it again after each loss, with the remaining nodes in ROLLCALL_JOB_NODES. It exits when mpirun has
 * exited. After a loss mpirun never exits, so ulfm-notify then also exits when all remaining ranks have exited. In that
 * case its exit code is 1 if one of them has failed. jobs.md has the complete job script. To compile:
 *
 *	cc -o ulfm-notify ulfm-notify.c $(pkg-config --cflags --libs pmix)
 *
 * The job script needs these settings:
 *
 *   - mpi_add_procs_cutoff must exceed the number of ranks. Otherwise a survivor can block while it asks the dead host
 *     for an address.
 *   - Without async_mpi_finalize, MPI_Finalize waits for the dead host.
 *   - Without oob_tcp_keepalive_time, mpirun notices the dead host after eight minutes, and aborts the job.
 *   - Both wrappers are needed. The one around each rank pauses the rank while its node is cut off, and ends it if the
 *     node was removed or the host of mpirun is lost.
 *
 * The method has limits. If a lost node returns before the job ends, the exit codes of the ranks can be lost, and the
 * script then prints a warning and exits with 0. ULFM does not work with Open MPI's UCX layer, and cannot recover from
 * a loss during MPI_Init. On more than 64 hosts, Open MPI's daemons relay messages for each other, so a dead host can
 * also cut off living ones.
 */
#include <pmix_tool.h>
#include <signal.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static void check(pmix_status_t status, const char *operation)
{
	if (status == PMIX_SUCCESS || status == PMIX_OPERATION_SUCCEEDED)
		return;
	fprintf(stderr, "ulfm-notify: %s: %s\n", operation, PMIx_Error_string(status));
	exit(1);
}

/* query asks mpirun for one value. The job is NULL if the value concerns no job. The caller must release it. */
static pmix_value_t *query(const char *key, const char *job)
{
	char *keys[] = {(char *)key, NULL};
	pmix_info_t *answers, qualifier;
	pmix_query_t request = {keys, job ? &qualifier : NULL, job != NULL};
	pmix_value_t *value = calloc(1, sizeof(*value));
	pmix_status_t status;
	size_t count = 0;

	if (job)
		PMIx_Info_load(&qualifier, PMIX_NSPACE, job, PMIX_STRING);
	status = value ? PMIx_Query_info(&request, 1, &answers, &count) : PMIX_ERR_NOMEM;
	if (job && status == PMIX_ERR_NOT_FOUND) {
		/* If a lost node returns and reports its ranks, mpirun can complete the job and then forget it. */
		fputs("ulfm-notify: warning: the job has ended, but mpirun no longer has its exit codes\n", stderr);
		exit(0);
	}
	check(status, key);
	status = PMIX_ERR_NOT_FOUND;
	for (size_t i = 0; i < count; i++)
		if (!strcmp(answers[i].key, key))
			status = PMIx_Value_xfer(value, &answers[i].value);
	check(status, key);
	PMIX_INFO_FREE(answers, count);
	if (job)
		PMIX_INFO_DESTRUCT(&qualifier);
	return value;
}

/* is_listed reports whether a list of names, separated by commas, contains a host. It ignores domains. */
static bool is_listed(const char *list, const char *host)
{
	size_t length = strcspn(host, ".");

	for (; *list; list += strcspn(list, ","), list += *list == ',')
		if (strcspn(list, ".,") == length && !strncmp(list, host, length))
			return true;
	return false;
}

/* report_lost_ranks notifies the job of the failure of each rank that is not on one of the nodes. */
static void report_lost_ranks(const pmix_proc_t *self, const char *job, const char *nodes)
{
	pmix_value_t *table = query(PMIX_QUERY_PROC_TABLE, job);
	pmix_proc_info_t *ranks = table->data.darray->array;

	for (size_t i = 0; i < table->data.darray->size; i++) {
		pmix_info_t affected;

		if (is_listed(nodes, ranks[i].hostname))
			continue;
		PMIx_Info_load(&affected, PMIX_EVENT_AFFECTED_PROC, &ranks[i].proc, PMIX_PROC);
		check(PMIx_Notify_event(PMIX_ERR_PROC_ABORTED, self, PMIX_RANGE_SESSION, &affected, 1, NULL, NULL),
		      "report a lost rank");
		PMIX_INFO_DESTRUCT(&affected);
	}
	PMIX_VALUE_RELEASE(table);
}

/* exit_if_finished ends this program if all ranks on the nodes have exited. */
static void exit_if_finished(const char *job, const char *nodes)
{
	pmix_value_t *table = query(PMIX_QUERY_PROC_TABLE, job);
	pmix_proc_info_t *ranks = table->data.darray->array;
	bool running = false, failed = false;

	for (size_t i = 0; i < table->data.darray->size; i++) {
		if (!is_listed(nodes, ranks[i].hostname))
			continue;
		/* mpirun reports the state of a rank that has exited normally as undefined. */
		running |= ranks[i].state != PMIX_PROC_STATE_UNDEF && ranks[i].state < PMIX_PROC_STATE_UNTERMINATED;
		failed |= ranks[i].exit_code || !ranks[i].pid;
	}
	PMIX_VALUE_RELEASE(table);
	if (!running)
		exit(failed);
}

int main(int argc, char **argv)
{
	const char *nodes = getenv("ROLLCALL_JOB_NODES"), *restarts = getenv("ROLLCALL_JOB_RESTARTS"), *job = NULL;
	pid_t mpirun = argc == 2 ? atoi(argv[1]) : 0;

	if (mpirun <= 0 || !nodes || !restarts) {
		fputs("usage: rollcall run --restart N --min-nodes M -- ulfm-notify PID-OF-MPIRUN\n", stderr);
		return 2;
	}
	if (atoi(restarts) > 0) {
		pmix_info_t server;
		pmix_proc_t self;

		PMIx_Info_load(&server, PMIX_SERVER_PIDINFO, &mpirun, PMIX_PID);
		check(PMIx_tool_init(&self, &server, 1), "connect to mpirun");
		/* The job's namespace comes first in the list, before those of tools. */
		job = strtok(query(PMIX_QUERY_NAMESPACES, NULL)->data.string, ",");
		check(job ? PMIX_SUCCESS : PMIX_ERR_NOT_FOUND, "find the job");
		report_lost_ranks(&self, job, nodes);
	}
	for (; !kill(mpirun, 0); sleep(1))
		if (job)
			exit_if_finished(job, nodes);
	return 0;
}
