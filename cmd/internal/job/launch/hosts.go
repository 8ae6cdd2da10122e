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

// monitors lists system programs that only observe a node.
var monitors = strings.Fields(`dstat free iostat mpstat nvidia-smi ps rocm-smi sar top uptime vmstat`)

// localTools lists system programs that run no command of their user, and therefore no launcher.
var localTools = slices.Concat(monitors, strings.Fields(`cat cd chmod cp date df du echo false grep hostname kill killall ln ls mail
	mkdir mv pkill rm rmdir sbatch sleep squeue tail test touch true`))

// IsMonitor reports whether a command of srun only observes its nodes, and so does none of the job's work.
func IsMonitor(argv []string) bool {
	if !IsSrun(argv) {
		return false
	}
	_, program, err := srunSyntax.split(argv[1:])
	if err != nil || slices.Contains(program, ":") {
		return false
	}
	if isSystemProgram(program[0], []string{"pidstat"}) {
		return !slices.Contains(program, "-e") // That option runs a command, so pidstat is not in monitors.
	}
	return isSystemProgram(program[0], monitors)
}

// NamedHosts returns the hosts on which a command of srun or ssh starts its program, or nil if they are not known. The
// result staysThere is false if that program may in turn run a launcher, as any script may.
func NamedHosts(argv []string) (hosts []string, staysThere bool) {
	if slices.ContainsFunc(strings.Fields(strings.Join(argv[1:], " ")), IsLauncher) {
		return nil, false
	}
	switch nameOf(argv[0]) {
	case "srun":
		return hostsOfSrun(argv[1:])
	case "ssh":
		if _, rest, err := sshSyntax.split(argv[1:]); err == nil {
			return []string{rest[0][strings.LastIndexByte(rest[0], '@')+1:]}, hasOnlyLocalTools(strings.Join(rest[1:], " "))
		}
	}
	return nil, false
}

// hasOnlyLocalTools reports whether a line for a shell consists of localTools. It splits the line even inside quotes,
// which can only make it find more commands than there are.
func hasOnlyLocalTools(line string) bool {
	commands := strings.FieldsFunc(strings.ReplaceAll(line, ">&", ">"), func(c rune) bool { return strings.ContainsRune(";&|(`\n", c) })
	return len(commands) > 0 && !slices.ContainsFunc(commands, func(command string) bool {
		words := strings.Fields(command)
		return len(words) > 0 && !isSystemProgram(words[0], localTools)
	})
}

func isSystemProgram(program string, names []string) bool {
	return slices.Contains(names, strings.TrimPrefix(strings.TrimPrefix(program, "/usr"), "/bin/"))
}

// hostsOfSrun needs a count besides the list of nodes, because Slurm adds nodes until it has reached the job's count.
func hostsOfSrun(args []string) (hosts []string, staysThere bool) {
	list, program, err := srunSyntax.split(args)
	named, count := list.find("w", "nodelist"), cmp.Or(list.find("N", "nodes"), list.find("n", "ntasks"))
	if err != nil || named == nil || count == nil || slices.Contains(program, ":") {
		return nil, false
	}
	hosts, err = hostlist.Expand(named.value)
	if n, invalid := strconv.Atoi(count.value); err != nil || invalid != nil || n > len(hosts) {
		return nil, false
	}
	return hosts, isSystemProgram(program[0], localTools)
}
