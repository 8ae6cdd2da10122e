package launch

import (
	"slices"
	"strings"
	"testing"
)

// environment returns a getenv for a list of NAME=VALUE words.
func environment(words string) func(string) string {
	return func(name string) string {
		for word := range strings.FieldsSeq(words) {
			if value, found := strings.CutPrefix(word, name+"="); found {
				return value
			}
		}
		return ""
	}
}

const (
	job          = "SLURM_JOB_ID=7"
	jobWithTasks = job + " SLURM_NTASKS=8"
)

// restart describes the loss of n3 among four nodes with two slots each.
var restart = Start{
	Size: Size{3, 6}, First: Size{4, 8}, Hosts: []string{"n1", "n2", "n4"}, FirstHost: "n1", Hostfile: "FILE", Rank: 2, Inner: []string{"INNER"},
}

func TestRestartKeepsOptionsAndAdjustsCounts(t *testing.T) {
	const three = "--nodelist=n[1-2,4] --nodes=3 "
	for _, c := range []struct{ env, line, want string }{
		{job, "srun ./app -n 9", "srun " + three + "--ntasks=3 ./app -n 9"},
		{jobWithTasks, "/opt/bin/srun -- ./app", "/opt/bin/srun " + three + "--ntasks=6 ./app"},
		{job, "srun -lN4 -n8 -J test -K -c 2 ./app", "srun -l -J test -K -c 2 " + three + "--ntasks=6 ./app"},
		{job, "srun --ntasks-per-n 5 --site_option=1 ./app", "srun --ntasks-per-n 5 --site_option=1 " + three + "--ntasks=15 ./app"},
		{job, "srun -N 2 -n 4 --container-image x ./app", "srun --container-image x --nodelist=n[1-2] --nodes=2 --ntasks=4 ./app"},
		{job, "srun --jobid 7 --oom-kill-step --spread-segments --mem-per-cpu 1G x",
			"srun --jobid 7 --oom-kill-step --spread-segments " + three + "--ntasks=3 x"},
		{job, "srun -n 1 ./app", "srun --nodelist=n1 --nodes=1 --ntasks=1 ./app"},
		{job, "srun -w n[1-4] ./app", "srun " + three + "--ntasks=3 ./app"},
		{"", "mpirun -np 8 --hostfile hosts --mca pml ob1 -x A ./app -np 2", "mpirun -n 6 --hostfile FILE --mca pml ob1 -x A INNER ./app -np 2"},
		{"", "mpiexec.mpich -f hosts -genv A=1 -env B 2 -ppn 2 -n 7 app", "mpiexec.mpich -f FILE -genv A=1 -env B 2 -ppn 2 -n 6 INNER app"},
		{"", "mpirun -H n1:2,N2:2,n3:2,n4:2 ./app", "mpirun -H n1:2,N2:2,n4:2 INNER ./app"},
		{job, "mpirun ./app", "mpirun -machinefile FILE INNER ./app"},
		{"", "mpirun --hostfile=hosts -n 2 ./a : -n 4 ./b", "mpirun --hostfile FILE -n 2 INNER ./a : -n 4 INNER ./b"},
		{
			"", "torchrun --nnodes 4 --rdzv_backend c10d --rdzv-endpoint n3:29400 --nproc-per-node 8 -m train --nnodes 1",
			"torchrun --nnodes=3 --node_rank=2 --master_addr=n1 --nproc-per-node 8 -m --master_port=29400 train --nnodes 1",
		},
	} {
		l, err := Parse(strings.Fields(c.line), environment(c.env))
		if err != nil {
			t.Errorf("%s: %v", c.line, err)
		} else if got := strings.Join(l.For(restart), " "); got != c.want {
			t.Errorf("%s:\n got %s\nwant %s", c.line, got, c.want)
		}
	}
}

// TestRestartKeepsRanksThatStillFit loses one of five nodes with four slots each.
func TestRestartKeepsRanksThatStillFit(t *testing.T) {
	start := Start{Size: Size{4, 16}, First: Size{5, 20}, Hosts: []string{"a", "b", "c", "d"}}
	for line, want := range map[string]string{
		"mpirun -np 15 app":               "-n 15 ",
		"mpirun -np 20 app":               "-n 16 ",
		"mpirun -np 40 app":               "-n 32 ",
		"mpirun -np 10 --map-by node app": "-n 8 ",
		"mpirun -np 8 -npernode 2 app":    "-n 8 ",
		"srun -n 16 app":                  "--ntasks=16 ",
		"srun -n 5 app":                   "--ntasks=4 ",
	} {
		l, err := Parse(strings.Fields(line), environment(job))
		if err != nil {
			t.Fatal(err)
		}
		if got := strings.Join(l.For(start), " "); !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", line, got, want)
		}
	}
}

func TestRestartFitsOnUnequalNodes(t *testing.T) {
	l, err := Parse(strings.Fields("srun -N 4 -n 10 app"), environment(job))
	if start := (Start{Size: Size{3, 6}, First: Size{4, 10}, Hosts: restart.Hosts}); err != nil || !slices.Contains(l.For(start), "--ntasks=6") {
		t.Errorf("got %v, %v", l.For(start), err)
	}
}

func TestExportedWorldSizeFixesTheSize(t *testing.T) {
	for _, launcher := range []string{"srun", "mpirun"} {
		if l, err := Parse([]string{launcher, "app"}, environment(job+" WORLD_SIZE=8")); err != nil || !l.IsFixed {
			t.Errorf("%s may shrink: %v", launcher, err)
		}
	}
}

func TestOverlapDropsMemoryPerCPU(t *testing.T) {
	for line, want := range map[string]string{
		"srun -n4 --mem-per-cpu 9 app":                "srun -n4 --mem 0 app",
		"srun --mem-per-cpu=9 -l app --mem-per-cpu=9": "srun --mem=0 -l app --mem-per-cpu=9",
	} {
		if got := strings.Join(Overlap(strings.Fields(line)), " "); got != want {
			t.Errorf("%s: got %s", line, got)
		}
	}
}

func TestStartOnAllNodesKeepsTheLine(t *testing.T) {
	for _, line := range []string{"srun -lN2 -- ./app", "mpirun -np 3 -H a,b ./app", "torchrun --nnodes 2:4 --rdzv-endpoint a train.py"} {
		argv := strings.Fields(line)
		if l, err := Parse(argv, environment(job)); err != nil || !slices.Equal(l.For(Start{IsWhole: true}), argv) {
			t.Errorf("%s was changed or rejected: %v", line, err)
		}
	}
}

func TestUnclearLineIsRejected(t *testing.T) {
	for line, want := range map[string]string{
		"srun --strange x ./app":                "write --strange=VALUE",
		"srun -N 2-4 ./app":                     "is not a number",
		"sh -c srun ./app | tee log":            "directly in front of srun",
		"/usr/bin/time -v mpirun.openmpi ./app": "directly in front of mpirun",
		"srun -n":                               "lacks its value",
		"srun -l":                               "names no program",
		"srun ./a : ./b":                        "heterogeneous",
		"srun -N4 -w n1 ./app":                  "only some of its nodes",
		"srun -w ./list ./app":                  "names a file",
		"srun torchrun train.py":                "between srun and torchrun",
		"srun --ntasks-per-gpu=1 ./app":         "add --ntasks",
		"mpirun --rankfile r ./app":             "in a file",
		"mpiexec -genvnone ./app":               "below rollcall run",
		"mpirun -H a ./a : -H b ./b":            "several lists",
	} {
		if _, err := Parse(strings.Fields(line), environment(job)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", line, err, want)
		}
	}
}

// TestFixedPyTorchNodesBelowSrunNeedSpares covers lines that would wait for the lost node after a restart.
func TestFixedPyTorchNodesBelowSrunNeedSpares(t *testing.T) {
	for script, isFixed := range map[string]bool{
		"torchrun --nnodes 4 --node_rank $SLURM_PROCID train.py": true,
		"cd x; python -m torch.distributed.run --nnodes=16 a.py": true,
		"torchrun --nnodes $SLURM_NNODES train.py":               false,
		"torchrun --nnodes 2:4 train.py":                         false,
		"torchrun --nnodes 1 train.py":                           false,
	} {
		if l, err := Parse([]string{"srun", "bash", "-c", script}, environment(job)); err != nil || l.IsFixed != isFixed {
			t.Errorf("%s: got %+v, %v", script, l, err)
		}
	}
}

func TestOtherCommandsAreNoLaunchers(t *testing.T) {
	for _, line := range []string{
		"./mpirun.sh -x", "bash ./mpirun.sh -x", "sh srun.sh", "sh -c srun $OPTIONS app",
		"torchrun train.py", "torchrun --nnodes=1 train.py", "torchrun --nnodes 2 --standalone train.py",
	} {
		if l, err := Parse(strings.Fields(line), environment("")); l != nil || err != nil {
			t.Errorf("%s: got %+v, %v", line, l, err)
		}
	}
}

func TestRendezvousInEnvironmentIsRejected(t *testing.T) {
	if _, err := Parse([]string{"torchrun", "--nnodes=2", "train.py"}, environment("PET_MASTER_ADDR=a")); err == nil {
		t.Error("the line was accepted")
	}
}

func TestQuoteProtectsWords(t *testing.T) {
	if got := Quote([]string{"a=1", "", "it's $HOME"}); got != `a=1 '' 'it'\''s $HOME'` {
		t.Errorf("got %s", got)
	}
}

func FuzzParse(f *testing.F) {
	f.Add("srun -lN4 -n8 -w n[1-4] --mpi=pmix ./app")
	f.Add("mpirun -H a:2,b -genv A=1 -n 2 ./a : -n 2 ./b")
	f.Add("torchrun --nnodes 2 --rdzv_endpoint a:1 -m train")
	f.Fuzz(func(t *testing.T, line string) {
		argv := strings.Split(line, " ")
		if l, err := Parse(argv, environment(job)); l != nil && err == nil {
			if got := l.For(restart); got[0] != argv[0] || got[len(got)-1] != argv[len(argv)-1] {
				t.Errorf("%q became %q", argv, got)
			}
		}
	})
}
