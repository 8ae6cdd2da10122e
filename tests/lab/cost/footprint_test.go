package cost

import (
	"os"
	"testing"
)

func TestProcField(t *testing.T) {
	const status = "VmHWM:\t   4096 kB\nVmRSS:\t   2048 kB\nThreads:\t9\nName:\trollcalld\nEmpty:\n"
	for name, want := range map[string]int64{"VmRSS": 2048, "Threads": 9, "Vm": 0, "Name": 0, "Empty": 0} {
		if got := procField(status, name); got != want {
			t.Errorf("%s is %d, want %d", name, got, want)
		}
	}
}

func TestReadFootprint(t *testing.T) {
	if f, err := ReadFootprint(os.Getpid()); err != nil || f.Resident < 1<<20 || f.Private <= 0 || f.Private > f.Resident {
		t.Errorf("this process has the footprint %+v, %v", f, err)
	}
	if _, err := ReadFootprint(1 << 30); err == nil {
		t.Error("ReadFootprint succeeded for a process that does not exist")
	}
}
