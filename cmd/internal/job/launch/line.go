// Package launch understands the command lines of srun, of mpirun and mpiexec, and of torchrun. It finds the nodes that
// a line names, and adjusts its nodes and counts for a start on other nodes. All other options stay as they are.
package launch

import (
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"rollcall/cmd/internal/job/hostfile"
)

// Line is the command line of a known launcher.
type Line struct {
	// Hosts holds the nodes that the line lists, and Hostfile is the path of the file that it names instead. Both are
	// empty if the launcher takes its nodes from the scheduler. Parse does not read the file, which may be a pipe.
	Hosts    *hostfile.File
	Hostfile string
	Excluded []string // Excluded lists nodes of the scheduler that the line must not use.
	IsMpirun bool     // IsMpirun is true for mpirun and mpiexec, which compare their host file with the whole allocation.
	// IsFixed is true if the number of nodes cannot change, because the line gives different ranks different programs,
	// requests a total number of GPUs, or passes a size to PyTorch.
	IsFixed bool
	// TrustsSuccess is true if the launcher exits with 0 only if all ranks have finished.
	TrustsSuccess bool

	adjust func(Start) []string
	ranks  func(Start) int  // ranks is nil if the slots have no effect on the number of ranks.
	fits   func(Size) error // fits is nil if the line always runs on the nodes that it is given.
	// onEachNode is nil unless the line can start further ranks while it runs.
	onEachNode func(Start) []string
}

// Size describes a list of nodes.
type Size struct{ Nodes, Slots int }

// Start describes the nodes of one start.
type Start struct {
	Size
	Hosts     []string
	FirstHost string // FirstHost is a name under which programs can connect to Hosts[0].
	Hostfile  string // Hostfile is the path of a file that lists Hosts with their slots.
	Rank      int    // Rank is the position of the local node in Hosts, or -1.
	First     Size   // First is the size of the first start, to which the counts in the line refer.
	IsWhole   bool   // IsWhole is true if the start uses all nodes of the job.
	// Inner is the command to put in front of each rank's program, unless the launcher is srun.
	Inner []string
}

// Parse returns nil if the command is not a known launcher of several nodes. It returns an error if the command is one,
// but has a line that cannot be adjusted.
func Parse(argv []string, getenv func(string) string) (*Line, error) {
	switch name := nameOf(argv[0]); name {
	case "srun":
		return parseSrun(argv, getenv)
	case "mpirun", "mpiexec", "orterun", "prterun":
		return parseMpirun(argv, getenv)
	case "torchrun":
		return parseTorchrun(argv, getenv)
	}
	if match := hiddenLauncher.FindStringSubmatch(nameOf(argv[0]) + " " + strings.Join(argv[1:], " ")); match != nil {
		return nil, fmt.Errorf("it hides %s; put rollcall run directly in front of %[1]s", match[1])
	}
	return nil, nil
}

// hiddenLauncher matches a launcher behind a shell or a common prefix, if nothing can make it follow the job's nodes.
var hiddenLauncher = regexp.MustCompile("^(?:sh|bash|env|time|timeout|nice|nohup|numactl|stdbuf) (?:[^$`;&|\n]*[ /])?" +
	"(srun|mpirun|mpiexec)(?:[.](?:openmpi|mpich|hydra))? [^$`]*$")

// RunsOnEachNode reports whether a command is a launcher that each node must run. The other launchers start the ranks
// of all nodes.
func RunsOnEachNode(argv []string) bool { return nameOf(argv[0]) == "torchrun" }

// nameOf returns the name of a program without its directory, and without a suffix as in mpirun.openmpi.
func nameOf(program string) string {
	name, suffix, _ := strings.Cut(filepath.Base(program), ".")
	if !slices.Contains([]string{"", "openmpi", "mpich", "hydra"}, suffix) {
		return ""
	}
	return name
}

// CheckNodes returns an error if the unchanged line may run on other nodes than those of a list with the given size.
// The list holds Hosts, or else the scheduler's nodes.
func (l *Line) CheckNodes(list Size) error {
	if l.fits == nil {
		return nil
	}
	return l.fits(list)
}

// Untraceable lists the programs that run other commands, and that fail below a tracer because they trace or need
// privileges.
var Untraceable = []string{"apptainer", "singularity", "gdb", "strace", "ltrace", "sudo", "su", "sg", "newgrp", "doas", "pkexec", "ksu"}

// IsLauncher reports whether a program is a launcher that starts the ranks of all nodes.
func IsLauncher(program string) bool {
	return slices.Contains([]string{"srun", "mpirun", "mpiexec", "orterun", "prterun"}, nameOf(program))
}

// IsSrun reports whether a command is srun itself.
func IsSrun(argv []string) bool { return nameOf(argv[0]) == "srun" }

// HasInnerWrapper reports whether a command seems to run rollcall.
func HasInnerWrapper(argv []string) bool {
	return slices.ContainsFunc(argv, func(word string) bool { return strings.Contains(word, "rollcall run") || nameOf(word) == "rollcall" })
}

// For returns the command for a start.
func (l *Line) For(s Start) []string { return l.adjust(s) }

// Ranks returns the number of ranks of a start, or 0 if the slots of its nodes have no effect on that number.
func (l *Line) Ranks(s Start) int {
	if l.ranks == nil {
		return 0
	}
	return l.ranks(s)
}

// OnEachNode returns a command that runs s.Inner once on each node, in the way in which the line reaches its nodes. It
// returns nil if the line itself starts a rank on each node that it can use.
func (l *Line) OnEachNode(s Start) []string {
	if l.onEachNode == nil {
		return nil
	}
	return l.onEachNode(s)
}

// hasWorldSize reports whether the script has fixed the number of ranks for which PyTorch waits.
func hasWorldSize(getenv func(string) string) bool { return getenv("WORLD_SIZE") != "" }

// scale returns the share of the ranks that keeps the load of each slot. The result never exceeds ranks.
func scale(ranks, slots, firstSlots int) int {
	firstSlots = max(firstSlots, 1)
	return max(1, min(ranks, (ranks*slots+firstSlots-1)/firstSlots))
}

// spread returns how many ranks a start keeps if the launcher spreads them over all nodes. No node gets more ranks than
// the fullest node of the first start had.
func (s *Start) spread(ranks int) int {
	nodes := max(s.First.Nodes, 1)
	kept := min(ranks, (ranks+nodes-1)/nodes*s.Nodes)
	if ranks <= s.First.Slots { // Otherwise the slots are not known, or are oversubscribed on purpose.
		kept = min(kept, s.Slots)
	}
	return max(kept, scale(ranks, s.Slots, s.First.Slots))
}

// fill is like spread for a launcher that fills the slots of one node after the other.
func (s *Start) fill(ranks int) int { return max(min(ranks, s.Slots), s.spread(ranks)) }

// countMax limits the numbers of nodes and ranks in a line.
const countMax = 1 << 24

// count returns the value of the last option with one of the names, or 0 if there is none.
func (list options) count(names ...string) (int, error) {
	o := list.find(names...)
	if o == nil {
		return 0, nil
	}
	n, err := strconv.Atoi(o.value)
	if err != nil || n < 1 || n > countMax {
		return 0, fmt.Errorf("%q is not a number from 1 to %d", strings.Join(o.words, " "), countMax)
	}
	return n, nil
}

// Quote returns a command in the syntax of a shell.
func Quote(argv []string) string {
	isSpecial := func(r rune) bool {
		return !(r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' || strings.ContainsRune("_-+=/.,:@%", r))
	}
	words := slices.Clone(argv)
	for i, word := range words {
		if word == "" || strings.ContainsFunc(word, isSpecial) {
			words[i] = "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
		}
	}
	return strings.Join(words, " ")
}
