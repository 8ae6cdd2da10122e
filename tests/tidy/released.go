package tidy

import (
	"go/types"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/exp/apidiff"
)

// Release is the commit of the previous release, whose programs must still compile.
const Release = "b614ad52" // 0.8

// Supported maps each Go package that programs may rely on to the names that it has withdrawn since Release. Only a
// name that no client needs may be withdrawn. Empty the lists when Release changes.
var Supported = map[string][]string{
	"view": {"(*Group).Successor"},
	"view/publish": {
		// The HTTP server, and what it required of its source.
		"Server", "Serve", "PublicPaths", "Source", "Signal", "ErrUnsaved",
		"Explainer", "Looker", "Inquirer", "SurveySizer", "Expecter", "Finder",
		"Provider", "Consoles", "DiskManager", "StorageReceiver", "HandleDisks", "Relay", "SwitchToConsole",
		// The daemon's sockets.
		"Listen", "Limited", "ErrLiving", "SocketPathMax", "ServePages", "(*Publisher).ServeWatchers", "(*Publisher).WakeWatchers",
		// The credentials of a client, which only the server filled in.
		"Peer", "Order.By", "Expectation.By",
	},
}

// growingConstant matches the report about the constant that counts the node states, and is meant to grow.
var growingConstant = regexp.MustCompile(`^States: value changed from (\d+) to (\d+)$`)

// CheckReleased requires that programs which were written against a released package still compile, unless they use a
// withdrawn name.
func CheckReleased(released, now *types.Package, withdrawn []string) []Finding {
	var found []Finding
	remaining := slices.Clone(withdrawn)
	for _, c := range apidiff.Changes(released, now).Changes {
		name, isRemoved := strings.CutSuffix(c.Message, ": removed")
		switch {
		case c.Compatible, reportsGrowth(c.Message):
		case isRemoved && slices.Contains(withdrawn, name):
			remaining = slices.DeleteFunc(remaining, func(other string) bool { return other == name })
		default:
			found = append(found, Finding{now.Path(), c.Message})
		}
	}
	for _, name := range remaining {
		found = append(found, Finding{now.Path(), name + " is listed as withdrawn, but was not removed"})
	}
	return found
}

// reportsGrowth reports whether a message says that a growing constant has become larger.
func reportsGrowth(message string) bool {
	m := growingConstant.FindStringSubmatch(message)
	if m == nil {
		return false
	}
	before, _ := strconv.Atoi(m[1])
	after, _ := strconv.Atoi(m[2])
	return after > before
}
