package launch

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"rollcall/view/hostlist"
)

// sshSyntax has the options of OpenSSH's client, except for those that lead through other hosts.
var sshSyntax = newSyntax(true, map[int]string{0: `4 6 A a C f K k n q T t v X x Y`, 1: `c E e i l m o p`})

// NamedHosts returns the hosts of a command of srun or ssh. It returns nil if the command may also use other hosts.
func NamedHosts(argv []string) (hosts []string) {
	if slices.ContainsFunc(strings.Fields(strings.Join(argv[1:], " ")), IsLauncher) {
		return nil
	}
	switch nameOf(argv[0]) {
	case "srun":
		return hostsOfSrun(argv[1:])
	case "ssh":
		if _, rest, err := sshSyntax.split(argv[1:]); err == nil {
			return []string{rest[0][strings.LastIndexByte(rest[0], '@')+1:]}
		}
	}
	return nil
}

// hostsOfSrun needs a count besides the list of nodes, because Slurm adds nodes until it has reached the job's count.
func hostsOfSrun(args []string) []string {
	list, program, err := srunSyntax.split(args)
	named, count := list.find("w", "nodelist"), cmp.Or(list.find("N", "nodes"), list.find("n", "ntasks"))
	if err != nil || named == nil || count == nil || slices.Contains(program, ":") {
		return nil
	}
	hosts, err := hostlist.Expand(named.value)
	if n, invalid := strconv.Atoi(count.value); err != nil || invalid != nil || n > len(hosts) {
		return nil
	}
	return hosts
}
