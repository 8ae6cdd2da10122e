package mpi

import (
	"errors"
	"os"
	"regexp"
	"syscall"
	"testing"
	"time"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/jobs"
	"rollcall/tests/lab/netlab"
	"rollcall/tests/must"
)

// TestProgramsLearnOnlyOfLostNodes waits in the shell, in Go and in C while one node has a short outage, another loses
// its daemon, and a third crashes. The program in C is the manual's, compiled as strict C11 after mpi.h.
func TestProgramsLearnOnlyOfLostNodes(t *testing.T) {
	const grace = 2 * shortGrace // The short outage must end in time on a busy computer too.
	r := startRig(t, jobs.Runtime{}, grace)
	page, err1 := os.ReadFile("../../../docs/programs.md")
	header, err2 := os.ReadFile("../../../view/c/rollcall.h")
	must.Do(t, errors.Join(err1, err2, cluster.Compile(r.Dir, "rollcall/tests/site/mpi/testdata/waitlost"), os.Chmod(r.Path("waitlost"), 0o755)))
	program := regexp.MustCompile("(?s)argument is lost:\n\n```c\n(.*?)```").FindSubmatch(page)[1]
	must.Do(t, errors.Join(r.Write("rollcall.h", string(header)), r.Write("lost.c", "#include <mpi.h>\n"+string(program))))
	r.expectExit(r.start("n01", "mpicc.mpich -std=c11 -Wall -Wextra -Werror -I. -o lost lost.c"), 0)

	const nodes = " n02,N03.example.org,n04 "
	var waiting []*jobs.Script
	for name, command := range map[string]string{"c": "./lost", "go": "./waitlost"} {
		r.expectExit(r.start("n01", command+" n02,n99"), 2)
		waiting = append(waiting, r.start("n01", command+nodes+"> "+name))
	}
	r.expectExit(r.start("n01", "rollcall wait n02,n99 lost"), 1)
	waiting = append(waiting, r.start("n01", "rollcall wait --any"+nodes+"lost > shell"))
	must.Do(t, r.site.Cut(netlab.Closed, "n04"))
	r.awaitMembers("n01", "n02", "n03")
	must.Do(t, errors.Join(r.site.Heal("n04"), r.site.AwaitAllAlive(), r.site.Terminate(syscall.SIGKILL, "n04")))
	r.expectExit(r.start("n01", "rollcall wait n04 lost --timeout "+(grace+time.Second).String()), 4)
	r.crash("n03")
	for _, s := range waiting {
		r.expectExit(s, 0)
	}
	if got := r.read("c") + r.read("go") + r.read("shell"); got != "lost N03.example.org\nlost N03.example.org\nN03.example.org\n" {
		t.Errorf("the programs printed %q", got)
	}
}
