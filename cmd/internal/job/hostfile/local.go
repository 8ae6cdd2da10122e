package hostfile

import (
	"cmp"
	"os"
	"slices"

	"rollcall/cmd/internal/host/names"
)

// FindLocal returns the position of the local host without asking a daemon, or -1.
func FindLocal(hosts []string, getenv func(string) string) int {
	known := names.Hosts{}
	for _, name := range hosts {
		known.Add(name)
	}
	hostname, _ := os.Hostname()
	return slices.Index(hosts, cmp.Or(known.Find(getenv("SLURMD_NODENAME")), known.Find(hostname)))
}
