package tidy

import (
	"path"
	"slices"
	"strconv"
	"strings"
)

// Layer lists the allowed imports for a directory, and for the directories below it that have no Layer of their own.
type Layer struct {
	Dir     string
	Ours    []string // Ours lists directories of this module.
	Modules []string // Modules lists other modules.
	Std     []string // Std lists packages of the standard library. If it is nil, all are allowed.
}

// pureStd lists the standard packages for code that must not use clocks, files, sockets, goroutines or locks. Package
// maps is excluded because it yields keys in random order.
var pureStd = []string{
	"bytes", "cmp", "crypto/sha256", "encoding", "encoding/base64", "encoding/binary", "encoding/hex",
	"encoding/json", "errors", "fmt", "hash/fnv", "iter", "math", "math/big", "math/bits", "net/netip", "slices", "sort",
	"strconv", "strings", "time", "unicode", "unicode/utf8",
}

// Layers is the import table. A module that it does not list must not be imported.
var Layers = []Layer{
	{Dir: "view", Std: pureStd},
	{Dir: "view/publish", Ours: []string{"view", "view/hostlist"}, Modules: []string{"golang.org/x/sys"}},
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
	{Dir: "dataplane", Ours: []string{"control/rules", "dataplane"}, Modules: []string{"golang.org/x/sys"}},
	{Dir: "dataplane/wire", Ours: []string{"control/rules"}, Modules: []string{"github.com/dchest/siphash"}},
	{Dir: "dataplane/plane", Ours: []string{"control/rules", "dataplane/wire"}, Modules: []string{
		"github.com/mdlayher/raw", "github.com/vishvananda/netlink", "golang.org/x/net/bpf", "golang.org/x/sys",
	}},
	{Dir: "dataplane/kernel", Ours: []string{"control/rules", "dataplane/plane", "dataplane/wire", "view"}, Modules: []string{
		"github.com/cilium/ebpf", "github.com/vishvananda/netlink", "golang.org/x/sys",
	}},
	{Dir: "dataplane/fence", Ours: []string{"control/rules", "dataplane/kernel", "dataplane/plane", "dataplane/wire"}, Modules: []string{
		"github.com/cilium/ebpf", "github.com/vishvananda/netlink", "golang.org/x/sys",
	}},
	{Dir: "dataplane/planetest", Ours: []string{"control/rules", "dataplane/plane", "dataplane/wire", "tests/must"}, Modules: []string{
		"github.com/cilium/ebpf", "github.com/vishvananda/netlink", "golang.org/x/sys",
	}},
	{Dir: "cmd", Ours: []string{"view", "control", "dataplane", "cmd/internal"}, Modules: []string{
		"github.com/BurntSushi/toml", "github.com/coreos/go-systemd/v22", "github.com/klauspost/compress", "github.com/prometheus/client_golang",
		"github.com/rs/zerolog", "github.com/spf13/cobra", "github.com/spf13/pflag", "go.yaml.in/yaml/v3",
		"golang.org/x/sync", "golang.org/x/sys", "golang.org/x/term",
	}},
	// Only the wrapper reads shell scripts. No daemon imports the wrapper (see parts.go), so none links the parser.
	{Dir: "cmd/internal/job/shell", Modules: []string{"mvdan.cc/sh/v3"}},
	{Dir: "cmd/internal/health/degraded", Ours: []string{"view", "view/hostlist"}, Std: pureStd},
	// The prober's tests attach a pass-through XDP program to a router's port.
	{Dir: "cmd/internal/health/prober", Ours: []string{"control/rules", "dataplane"}, Modules: []string{
		"github.com/cilium/ebpf", "github.com/vishvananda/netlink", "golang.org/x/sys",
	}},
	// The VM daemon builds boot files for VMs, attaches VMs to a bridge, and migrates them over the RPC transport.
	// It derives the addresses of VMs with control/virtual.
	{Dir: "cmd/internal/vm/vmd", Ours: []string{"view", "control/virtual", "dataplane", "cmd/internal"}, Modules: []string{
		"github.com/cavaliergopher/cpio", "github.com/cilium/ebpf/rlimit", "github.com/coreos/go-systemd/v22", "github.com/digitalocean/go-libvirt",
		"github.com/godbus/dbus/v5", "github.com/kdomanski/iso9660", "github.com/rs/zerolog", "github.com/spf13/cobra",
		"github.com/vishvananda/netlink", "golang.org/x/sys", "libvirt.org/go/libvirtxml",
	}},
	// The lab creates bridges and attaches a pass-through XDP program to their ports. Its emulated nodes use the
	// daemon's RPC code.
	{Dir: "tests/lab/rollcall-lab", Ours: []string{"view", "control", "dataplane", "cmd/testbridge", "tests/lab"}, Modules: []string{
		"github.com/cilium/ebpf", "github.com/rs/zerolog", "github.com/spf13/cobra", "github.com/spf13/pflag",
		"github.com/vishvananda/netlink", "github.com/vishvananda/netns", "golang.org/x/sys", "golang.org/x/term",
	}},
	// End-to-end tests inspect bridges and pins as an operator would.
	{Dir: "tests", Ours: []string{"view", "control", "dataplane", "cmd", "tests"}, Modules: []string{
		"github.com/cilium/ebpf", "github.com/mdlayher/raw", "github.com/rs/zerolog", "github.com/vishvananda/netlink",
		"github.com/vishvananda/netns", "golang.org/x/exp/apidiff", "golang.org/x/sync", "golang.org/x/sys",
	}},
	// The benchmark peer has its own module, so that no shipped code depends on memberlist.
	{Dir: "tests/memberlist", Modules: []string{"github.com/hashicorp/memberlist", "golang.org/x/sys"}},
}

// testPackages maps a package to the directory whose tests may import it in addition to their layer. The tests of one
// data plane talk to the other, and the transcript tests of control use a simulated world.
var testPackages = map[string]string{"dataplane/planetest": "dataplane", "dataplane/socket": "dataplane", "tests/world": "control"}

// everyTest is a package that every test may import.
const everyTest = "tests/must"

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
		if !f.Test() && !partMayImport(f.Path, dir) {
			return partOf(f.Path) + " may not depend on " + partOf(dir) + "; see tests/tidy/parts.go"
		}
		if f.Test() && within(f.Dir(), "control/internal") && within(dir, "control/internal") {
			return "" // A test may assemble a node from its parts.
		}
		if below := testPackages[dir]; f.Test() && (dir == everyTest || below != "" && within(f.Dir(), below)) {
			return ""
		}
		if dir == f.Dir() || command(dir) != "" && command(dir) == command(f.Dir()) ||
			slices.ContainsFunc(l.Ours, func(o string) bool { return within(dir, o) }) {
			return ""
		}
		return l.Dir + " may not depend on it"
	case !strings.Contains(first, "."):
		if f.Test() || f.Generated() || l.Std == nil || slices.Contains(l.Std, name) {
			return ""
		}
		return "not among the pure packages that " + l.Dir + " may use"
	}
	inside := func(module string) bool { return within(name, module) }
	if f.Test() && slices.ContainsFunc(testModules, inside) {
		return ""
	}
	if !slices.ContainsFunc(l.Modules, inside) {
		return "the module is not in the import table of " + l.Dir
	}
	for module, files := range onlyIn {
		if inside(module) && !f.Test() && !slices.Contains(files, f.Path) {
			return "only " + strings.Join(files, ", ") + " may"
		}
	}
	return ""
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

// command returns the directory directly below cmd that contains dir, or "" if dir is not below cmd.
func command(dir string) string {
	parts := strings.Split(dir, "/")
	if len(parts) < 2 || parts[0] != "cmd" {
		return ""
	}
	return strings.Join(parts[:2], "/")
}

func within(name, root string) bool { return name == root || strings.HasPrefix(name, root+"/") }

// protocolLayer returns the layer of a package below control/internal. Besides the public packages that the protocol
// builds on, the package may import only the named siblings.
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
