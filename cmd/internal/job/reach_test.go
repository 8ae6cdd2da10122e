package job

import (
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

func TestOnlyEvidenceClearsFailedLauncher(t *testing.T) {
	states := nodeStates{"cn01": true, "cn02": true, "cn03.example": false, "c3": false}
	for _, c := range []struct {
		line      string
		code      int
		isSuspect bool
	}{
		{"ssh cn02 rm x", 1, false},
		{"ssh cn02-ib rm x", 1, false},
		{"srun -N1 -w cn02 false", 1, false},
		{"ssh login01 sbatch next.sh", 1, false},
		{"ssh login01 ./notify.sh", 255, false},
		{"ssh login01 ./run.sh", 1, true},
		{"ssh cn01 ./run.sh", 1, true},
		{"ssh cn01 ./run.sh", 255, true},
		{"ssh cn01-ib ./run.sh", 255, true},
		{"ssh localhost ./run.sh", 255, true},
		{"srun -N1 -w cn01 ./driver.sh", 1, true},
		{"srun -N1 -w c3 false", 1, true},
		{"srun false", 1, true},
		{"ssh CN03-ib0 rm x", 255, true},
		{"ssh ib3.example rm x", 255, true},
		{"ssh 192.0.2.7 rm x", 255, true},
	} {
		got := states.mayReachMissing(destinationsOf(strings.Fields(c.line), unix.WaitStatus(c.code<<8))[0])
		if got != c.isSuspect {
			t.Errorf("%+v: got %t", c, got)
		}
	}
}
