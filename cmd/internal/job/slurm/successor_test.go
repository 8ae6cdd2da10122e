package slurm

import (
	"os"
	"strconv"
	"testing"
	"testing/synctest"

	"golang.org/x/sys/unix"
)

func jobWithoutVariables() *Job { return &Job{getenv: func(string) string { return "" }} }

func TestRemoteSbatchCountsAsSuccessor(t *testing.T) {
	fakeCommands(t, map[string]string{"squeue": "", "scontrol": "cat script"})
	for _, script := range []string{
		`ssh login "cd $PWD;sbatch job.sh"`,
		`ssh login "cd $PWD&&sbatch job.sh"`,
		`ssh login "cd $PWD && (sbatch job.sh)"`,
		`next=$(ssh login 'id=$(sbatch --parsable job.sh); echo $id')`,
	} {
		if err := os.WriteFile("script", []byte(script), 0o600); err != nil {
			t.Fatal(err)
		}
		if !jobWithoutVariables().MayHaveSuccessor(t.Context()) {
			t.Errorf("%s: the successor is not noticed", script)
		}
	}
}

func TestQuestionForScriptIsRepeatedUntilAnswered(t *testing.T) {
	own, _ := unix.Getsid(0)
	fakeCommands(t, map[string]string{
		"squeue":   "echo " + strconv.Itoa(own),
		"scontrol": `[ -e asked ] || { : >asked; echo 'Socket timed out' >&2; exit 1; }; echo sbatch next.sh`,
	})
	synctest.Test(t, func(t *testing.T) {
		if !jobWithoutVariables().MayHaveSuccessor(t.Context()) {
			t.Error("one unanswered request hides the successor")
		}
	})
}
