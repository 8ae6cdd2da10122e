package launch

import (
	"strings"
	"testing"
)

func TestNamedHostsAreCompleteOrUnknown(t *testing.T) {
	for line, want := range map[string]string{
		"srun --overlap -N1 -n4 -w n2 top":         "n2",
		"/bin/srun --nodelist=n[1-2] -n 2 app":     "n1 n2 and others",
		"srun -N1 -w n2 ./test":                    "n2 and others",
		"ssh n2 cd x && /bin/rm y 2>&1":            "n2",
		"ssh n2 cd x && ./run.sh":                  "n2 and others",
		"ssh n2 echo $(./run.sh)":                  "n2 and others",
		"ssh n2":                                   "n2 and others",
		"ssh -p 22 -o BatchMode=yes ann@n2 uptime": "n2",
		"srun -w n2 app":                           "",
		"srun -N1 app":                             "",
		"srun -N2 -w n2 app":                       "",
		"srun -N1-3 -w n2 app":                     "",
		"srun -N1 -w n2 app : -N1 other":           "",
		"srun -N1 -w n2 mpirun app":                "",
		"ssh n2 srun app":                          "",
		"ssh -J n3 n2 uptime":                      "",
		"ssh":                                      "",
		"mpirun -host n2 app":                      "",
	} {
		hosts, staysThere := NamedHosts(strings.Fields(line))
		if hosts != nil && !staysThere {
			hosts = append(hosts, "and others")
		}
		if got := strings.Join(hosts, " "); got != want {
			t.Errorf("%s: got %q, want %q", line, got, want)
		}
	}
}

func FuzzNamedHosts(f *testing.F) {
	f.Add("srun -N1 -w n[1-2] app")
	f.Add("ssh -qp22 ann@n2 uptime")
	f.Fuzz(func(_ *testing.T, line string) { NamedHosts(strings.Split(line, " ")) })
}

func TestMonitorRunsNoCommand(t *testing.T) {
	for line, want := range map[string]bool{"srun vmstat 5": true, "srun pidstat 5": true, "srun pidstat 5 -e ./app": false, "srun ./app": false} {
		if got := IsMonitor(strings.Fields(line)); got != want {
			t.Errorf("%s: got %t", line, got)
		}
	}
}
