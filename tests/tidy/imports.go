package tidy

import (
	"path"
	"slices"
	"strconv"
	"strings"
)

// Layer lists the allowed imports for a directory, and for the directories below it that have no Layer of their own.
type Layer struct {
	Dir  string
	Ours []string // Ours lists directories of this module.
	Std  []string // Std lists packages of the standard library. If it is nil, all are allowed.
}

// pureStd lists the standard packages for code that must not use clocks, files, sockets, goroutines or locks. Package
// maps is excluded because it yields keys in random order.
var pureStd = []string{
	"bytes", "cmp", "crypto/sha256", "encoding", "encoding/base64", "encoding/binary", "encoding/hex",
	"encoding/json", "errors", "fmt", "hash/fnv", "iter", "math", "math/big", "math/bits", "net/netip", "slices", "sort",
	"strconv", "strings", "time", "unicode", "unicode/utf8",
}

// Layers is the import table. It orders the top-level directories and the packages of control/, and keeps pure packages
// pure. Within cmd/ and dataplane/, only the rule in parts.go applies.
var Layers = []Layer{
	{Dir: "view", Std: pureStd},
	{Dir: "view/publish", Ours: []string{"view", "view/hostlist"}},
	{Dir: "control", Ours: []string{"view", "control"}, Std: pureStd},
	protocolLayer("fixture"),
	protocolLayer("groupstate"),
	protocolLayer("member", "groupstate"),
	protocolLayer("election", "member"),
	protocolLayer("quarantine", "member"),
	protocolLayer("join", "member"),
	protocolLayer("bootstrap", "member"),
	protocolLayer("placement", "member"),
	protocolLayer("handover", "member"),
	protocolLayer("leader", "groupstate", "member", "election", "quarantine", "placement", "handover"),
	protocolLayer("node", "groupstate", "member", "election", "quarantine", "join", "bootstrap",
		"placement", "handover", "leader"),
	protocolLayer("hierarchy", "groupstate", "member", "election", "join", "placement", "handover", "node"),
	{Dir: "control/awaiting", Std: pureStd},
	{Dir: "control/record", Ours: []string{"view", "control/awaiting", "control/rules", "control/virtual"}, Std: pureStd},
	{Dir: "control/protocol", Ours: []string{"view", "control/awaiting", "control/rules", "control/virtual", "control/record"}, Std: pureStd},
	{Dir: "control/rules", Ours: []string{"view"}, Std: pureStd},
	{Dir: "control/virtual", Ours: []string{"view/hostlist"}, Std: pureStd},
	{Dir: "dataplane", Ours: []string{"view", "control/rules", "dataplane"}},
	{Dir: "dataplane/planetest", Ours: []string{"control/rules", "dataplane", "tests/must"}},
	{Dir: "cmd", Ours: []string{"view", "control", "dataplane", "cmd/internal"}},
	{Dir: fakeDaemon, Ours: []string{"view", "control", "dataplane", "cmd/internal", "tests/must"}},
	{Dir: "cmd/internal/health/degraded", Ours: []string{"view", "cmd/internal/health/degraded"}, Std: pureStd},
	{Dir: "tests", Ours: []string{"view", "control", "dataplane", "cmd", "tests"}},
}

// modules lists the other modules that a directory and all directories below it may import.
var modules = map[string][]string{
	"view/publish": {"golang.org/x/sys"},
	"dataplane": {
		"github.com/cilium/ebpf", "github.com/dchest/siphash", "github.com/mdlayher/raw", "github.com/vishvananda/netlink",
		"golang.org/x/net/bpf", "golang.org/x/sys",
	},
	"cmd": {
		"github.com/BurntSushi/toml", "github.com/coreos/go-systemd/v22", "github.com/klauspost/compress", "github.com/prometheus/client_golang",
		"github.com/prometheus/procfs", "github.com/rs/zerolog", "github.com/spf13/cobra", "github.com/spf13/pflag", "go.yaml.in/yaml/v3",
		"golang.org/x/sync", "golang.org/x/sys", "golang.org/x/term",
	},
	"cmd/internal/health/prober": {"github.com/cilium/ebpf", "github.com/vishvananda/netlink"},
	"cmd/internal/host/textfile": {"golang.org/x/text"},
	"cmd/internal/job/shell":     {"mvdan.cc/sh/v3"},
	"cmd/internal/vm/vc":         {"golang.org/x/crypto/ssh"},
	"cmd/internal/vm/vmd": {
		"github.com/cavaliergopher/cpio", "github.com/cilium/ebpf/rlimit", "github.com/digitalocean/go-libvirt", "github.com/godbus/dbus/v5",
		"github.com/kdomanski/iso9660", "github.com/vishvananda/netlink", "libvirt.org/go/libvirtxml",
	},
	"tests/stored": {"golang.org/x/tools/txtar"},
	"tests": {
		"github.com/cilium/ebpf", "github.com/mdlayher/raw", "github.com/rs/zerolog", "github.com/spf13/cobra", "github.com/spf13/pflag",
		"github.com/vishvananda/netlink", "github.com/vishvananda/netns", "golang.org/x/exp/apidiff", "golang.org/x/sync",
		"golang.org/x/sys", "golang.org/x/term",
	},
	// The benchmark peer has its own module, so that no shipped code depends on memberlist.
	"tests/memberlist": {"github.com/hashicorp/memberlist"},
}

// testPackages maps a package to the directory whose tests may import it in addition to their layer. The tests of one
// data plane talk to the other, and the transcript tests of control use a simulated world.
var testPackages = map[string]string{"dataplane/planetest": "dataplane", "dataplane/socket": "dataplane", "tests/world": "control"}

// everyTest lists the packages that every test may import.
var everyTest = []string{"tests/must", "tests/stored"}

// testModules lists the modules that every test may import.
var testModules = []string{
	"github.com/chromedp/cdproto", "github.com/chromedp/chromedp",
	"github.com/cockroachdb/datadriven", "github.com/google/go-cmp", "github.com/vishvananda/netlink",
	"github.com/vishvananda/netns", "pgregory.net/rapid",
}

// onlyIn maps a module to the only files that may import it.
var onlyIn = map[string][]string{
	"github.com/mdlayher/raw": {"dataplane/plane/raw.go"},
	"golang.org/x/net/bpf":    {"dataplane/plane/raw.go"}, // for the filter of a raw socket
}

// CheckImports applies the import table. It also applies to tests, except that they may use the whole standard library.
func CheckImports(t *Tree) []Finding {
	var found []Finding
	for _, f := range t.Files {
		if f.Syntax == nil {
			continue
		}
		for _, spec := range f.Syntax.Imports {
			name, _ := strconv.Unquote(spec.Path.Value)
			if why := importViolation(f, name); why != "" {
				found = append(found, Finding{t.at(spec.Pos()), "imports " + name + ": " + why})
			}
		}
	}
	return found
}

func importViolation(f *File, name string) string {
	l := layer(f.Dir())
	if l == nil {
		return "its directory is not in the import table"
	}
	first, _, _ := strings.Cut(name, "/")
	switch {
	case first == Module:
		dir := strings.TrimPrefix(name, Module+"/")
		if !f.Test() && dir == fakeDaemon {
			return "only tests may import the fake daemon; see tests/tidy/parts.go"
		}
		if !f.Test() && !partMayImport(f, dir) {
			return partOf(f.Path) + " may not depend on " + partOf(dir) + "; see tests/tidy/parts.go"
		}
		if f.Test() && within(f.Dir(), "control") && within(dir, "control/internal") {
			return "" // A test may assemble a node from its parts.
		}
		if below := testPackages[dir]; f.Test() && (slices.Contains(everyTest, dir) || below != "" && within(f.Dir(), below)) {
			return ""
		}
		if dir == f.Dir() || withinAny(dir, l.Ours) {
			return ""
		}
		return l.Dir + " may not depend on it"
	case !strings.Contains(first, "."):
		if f.Test() || f.Generated() || l.Std == nil || slices.Contains(l.Std, name) {
			return ""
		}
		return "not among the pure packages that " + l.Dir + " may use"
	}
	if f.Test() && withinAny(name, testModules) {
		return ""
	}
	if !withinAny(name, modulesOf(f.Dir())) {
		return "the module is not in the import table of " + f.Dir()
	}
	for module, files := range onlyIn {
		if within(name, module) && !f.Test() && !slices.Contains(files, f.Path) {
			return "only " + strings.Join(files, ", ") + " may"
		}
	}
	return ""
}

// modulesOf returns the modules that dir may import.
func modulesOf(dir string) (allowed []string) {
	for ; dir != "."; dir = path.Dir(dir) {
		allowed = append(allowed, modules[dir]...)
	}
	return allowed
}

// layer returns the Layer of dir or of its nearest ancestor, or nil if there is none.
func layer(dir string) *Layer {
	for ; dir != "."; dir = path.Dir(dir) {
		for i := range Layers {
			if Layers[i].Dir == dir {
				return &Layers[i]
			}
		}
	}
	return nil
}

func within(name, root string) bool { return name == root || strings.HasPrefix(name, root+"/") }

// protocolLayer returns the layer of a package below control/internal. Besides the packages that the protocol builds
// on, the package may import only the named siblings.
func protocolLayer(name string, siblings ...string) Layer {
	shared := []string{"view", "control/awaiting", "control/rules", "control/virtual", "control/record", "control/protocol"}
	l := Layer{Dir: "control/internal/" + name, Ours: shared, Std: pureStd}
	for _, sibling := range siblings {
		l.Ours = append(l.Ours, "control/internal/"+sibling)
	}
	return l
}

// protocolDirs returns the directories of the packages below control/internal.
func protocolDirs() (dirs []string) {
	for _, l := range Layers {
		if within(l.Dir, "control/internal") {
			dirs = append(dirs, l.Dir)
		}
	}
	return dirs
}
