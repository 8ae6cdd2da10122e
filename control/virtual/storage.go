package virtual

import (
	"slices"
	"strings"
)

// A host that cannot use the shared storage gets no VMs with disks, but still gets other VMs. It reports this with an
// CommandAway whose Host is StorageOf(host), and the end of the problem with a CommandBack for the same name.
// Table.Away then lists that name.

// storageSuffix cannot occur in the name of a node.
const storageSuffix = "/storage"

// StorageOf returns the name that stands for a host's access to the shared storage in CommandAway and CommandBack.
func StorageOf(host string) string { return host + storageSuffix }

// LacksStorage reports whether a host has reported that it cannot use the shared storage.
func (t *Table) LacksStorage(host string) bool {
	if len(t.Away) == 0 {
		return false
	}
	_, found := slices.BinarySearch(t.Away, StorageOf(host))
	return found
}

// asFromHost returns a copy of a CommandAway whose Host is the name of the host that submitted it.
func (o *Command) asFromHost() *Command {
	own := *o
	own.Host = strings.TrimSuffix(o.Host, storageSuffix)
	return &own
}

// withStorage returns a copy of hosts in which all hosts can use the shared storage.
func withStorage(hosts []Host) []Host {
	hosts = slices.Clone(hosts)
	for i := range hosts {
		hosts[i].NoStorage = false
	}
	return hosts
}
