package reference

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// job is a user's batch job that runs testdata/job.c with the manual's first job script.
type job struct {
	*site
	id, dir string
}

// submit submits a job for all compute nodes, in a new directory of the given name.
func (s *site) submit(name string) *job {
	s.Helper()
	j := &job{site: s, dir: "/home/user1/" + name}
	s.run(head, "install -d -o user1 "+j.dir)
	s.write(head, j.dir+"/job.sh", "644", examples(s.T, "jobs.md", "Restart the whole script", "sh")[0])
	j.id = s.run(head, "cd "+j.dir+"; ln -s /usr/local/bin/app; : >hold; sync\n"+
		"setpriv --reuid user1 --regid user1 --init-groups sbatch --parsable --nodes=3 --output=output --open-mode=append job.sh")
	return j
}

// awaitProgress waits until the job has started the given number of times, and has then written a checkpoint.
func (j *job) awaitProgress(starts int) {
	j.Helper()
	j.await(fmt.Sprintf("grep -c '^app: started' %s/output", j.dir), strconv.Itoa(starts))
	j.await(fmt.Sprintf("cd %s; before=$(cat checkpoint); sleep 2; [ \"$(cat checkpoint)\" != \"$before\" ]", j.dir), "")
	j.note("job %s computes after start %d", j.id, starts)
}

var started = regexp.MustCompile(`(?m)^app: started on (\d+) ranks at step (\d+)$`)

// finish lets the job end. It checks the result, the number of ranks in each start, and Slurm's count of requeues.
func (j *job) finish(requeues int, ranks ...string) {
	j.Helper()
	j.run(head, "rm "+j.dir+"/hold")
	j.await("squeue --noheader", "")
	record, output := j.run(head, "scontrol show job "+j.id), j.run(head, "cat "+j.dir+"/output")
	j.note("job %s has ended:\n%s", j.id, output)
	var got []string
	for i, start := range started.FindAllStringSubmatch(output, -1) {
		got = append(got, start[1])
		if i > 0 && start[2] == "0" {
			j.Errorf("start %d did not continue from a checkpoint", i+1)
		}
	}
	if !slices.Equal(got, ranks) || !strings.Contains(output, "app: the sum is correct") {
		j.Errorf("the job ran on %v ranks, want %v and a correct sum", got, ranks)
	}
	if strings.Count(output, "after a loss, the script runs again") != 1+requeues {
		j.Errorf("the wrapper did not protect the job")
	}
	if !strings.Contains(record, "JobState=COMPLETED") || !strings.Contains(record, fmt.Sprintf("Restarts=%d ", requeues)) {
		j.Errorf("the job did not complete after %d requeues:\n%s", requeues, record)
	}
}
