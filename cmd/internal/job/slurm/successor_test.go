package slurm

import (
	"os"
	"testing"
	"testing/synctest"
)

func jobWithoutVariables() *Job { return &Job{getenv: func(string) string { return "" }} }

func TestScriptWithSbatchMayHaveSuccessorAndDoesNotRestart(t *testing.T) {
	fakeCommands(t, map[string]string{"squeue": "", "scontrol": "cat script"})
	for script, want := range map[string]bool{
		`srun ./app && sbatch post.sh`:                                 true,
		`trap 'sbatch "$0"' USR1`:                                      true,
		`trap "ssh login \"cd $PWD; sbatch n.sh\"" TERM`:               true,
		`ssh login "cd $PWD;sbatch job.sh"`:                            true,
		`ssh login "cd $PWD&&sbatch job.sh"`:                           true,
		`ssh login "cd $PWD && (sbatch job.sh)"`:                       true,
		`next=$(ssh login 'id=$(sbatch --parsable job.sh); echo $id')`: true,
		`srun bash worker.sbatch`:                                      false,
		`echo submit it with sbatch # sbatch job.sh`:                   false,
		`trap 'scontrol requeue $SLURM_JOB_ID' USR1`:                   false,
	} {
		if err := os.WriteFile("script", []byte(script), 0o600); err != nil {
			t.Fatal(err)
		}
		j := jobWithoutVariables()
		whole, line := j.Obstacle(t.Context(), true), j.Obstacle(t.Context(), false)
		if got := j.MayHaveSuccessor(t.Context()); got != want || (whole != "") != want || (line != "") != want {
			t.Errorf("%s: got %t, and the obstacles %q and %q", script, got, whole, line)
		}
	}
}

func TestQuestionForScriptIsRepeatedUntilAnswered(t *testing.T) {
	fakeCommands(t, map[string]string{
		"squeue":   "",
		"scontrol": `[ -e asked ] || { : >asked; echo 'Socket timed out' >&2; exit 1; }; echo sbatch next.sh`,
	})
	synctest.Test(t, func(t *testing.T) {
		if !jobWithoutVariables().MayHaveSuccessor(t.Context()) {
			t.Error("one unanswered request hides the successor")
		}
	})
}
