package mpi

import (
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"rollcall/tests/lab/jobs"
	"rollcall/tests/must"
)

// TestInputOfSrunLacksPrivateKey copies the input of the job's steps, which srun sends without encryption.
func TestInputOfSrunLacksPrivateKey(t *testing.T) {
	s := startSlurm(t, withoutMPI)
	srun, err := exec.LookPath("srun")
	must.Do(t, err)
	must.Do(t, s.Write("srun", fmt.Sprintf("#!/bin/bash\nexec %s \"$@\" < <(exec tee -a %s)\n", srun, s.Path("input"))))
	must.Do(t, os.Chmod(s.Path("srun"), 0o755))
	s.enqueue("#!/bin/bash\n#SBATCH --nodes=2 --nodelist=n[01-02]\nPATH=$PWD:$PATH rollcall run --private -- sh -c 'echo running; sleep 600'")
	s.expectOutput("running")
	s.expectProtection()
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/fd/3", s.site.Processes("n02", jobs.PrivateDaemon)[0]))
	must.Do(t, err)
	key, err := hex.DecodeString(strings.TrimSpace(strings.TrimPrefix(string(text), "rollcall-key-1:")))
	must.Do(t, err)
	s.until("the input has the plan", func() bool { return strings.Contains(s.read("input"), `"members":`) })
	for _, form := range []string{string(key), hex.EncodeToString(key), base64.RawStdEncoding.EncodeToString(key)} {
		if strings.Contains(s.read("input"), form) {
			t.Errorf("the input of srun contains the key as %q", form)
		}
	}
}

// TestSecretStaysOffCommandLineOfSSH passes ROLLCALL_JOB on as the manual says. The inner wrappers must still start
// their guards, and must warn if they do not share the key file with the outer wrapper.
func TestSecretStaysOffCommandLineOfSSH(t *testing.T) {
	const launcher = `for node in $(cat hosts); do
	line="cd $PWD; ROLLCALL_JOB=$ROLLCALL_JOB rollcall run -- env >>results"
	echo "$line" >>results; ssh $node "$line" || exit
done`
	for name, c := range map[string]struct {
		runtime                 jobs.Runtime
		option, before, warning string
	}{
		"site":       {},
		"private":    {runtime: withoutDaemons(jobs.Runtime{}), option: "--private"},
		"other home": {before: "rm -r $HOME/.rollcall\n", warning: "must be the same file as on the outer wrapper's node"},
	} {
		t.Run(name, func(t *testing.T) {
			r := startRig(t, c.runtime, shortGrace)
			must.Do(t, r.Write("launch", c.before+launcher))
			r.expectExit(r.start("n01", "rollcall run --hostfile hosts "+c.option+" -- sh launch"), 0)
			if got := r.read("results"); strings.Count(got, "ROLLCALL_JOB=") < 8 || revealsSecret([]byte(got)) {
				t.Errorf("the command lines or the ranks lack the job's variable, or have its secret:\n%s", got)
			}
			if printed := r.Printed(); strings.Contains(printed, "no guard") != (c.warning != "") || !strings.Contains(printed, c.warning) {
				t.Errorf("the job should print the warning %q", c.warning)
			}
		})
	}
}
