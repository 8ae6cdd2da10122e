package config

import (
	"errors"
	"fmt"
	"net/netip"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"rollcall/control/virtual"
	"rollcall/view"
	"rollcall/view/publish"
)

// VirtualFolderMax is how many bytes the path of the folder for virtual machines may have: sockets are in it.
const VirtualFolderMax = 64

// Virtual is the section [virtual]: which hosts run virtual machines, and what each of them gives.
type Virtual struct {
	Hosts       []string       // names; none: no host runs any
	Bridge      string         // where machines are plugged in
	Addresses   netip.Prefix   // of the machines
	Reserved    []virtual.Span // of these, those that no machine gets
	Gateway     netip.Addr     // their way elsewhere; invalid: none
	Nameservers []netip.Addr   // whom machines ask for names; none: those of their host
	CPUs        int            // processors that machines of a host have together
	Memory      uint64         // bytes, likewise
	Images      string         // directory of all that machines may boot
	Dir         string         // where a host keeps what its machines need while they run
	Disks       string         // directory of machines' disks, which hosts share; empty: they do not
	Driver      string         // what runs machines
	Consoles    string         // group that may use the machines' consoles; empty: root alone
	Port        int            // of TCP, where a host takes machines that run from others
	Balance     time.Duration  // how long hosts stay the same until machines are moved to be evenly spread; 0: never

	// RetainDisks is how long a host keeps the old disk of a VM that has been restarted elsewhere. 0 means forever.
	RetainDisks time.Duration

	hosts string         // as given
	grace *time.Duration // overrides Config.GracePeriod; nil if the key is not set
}

// The default and the maximum of retain_disks.
const (
	DefaultRetainDisks = 7 * 24 * time.Hour
	maxRetainDisks     = 365 * 24 * time.Hour
)

// VirtualGracePeriod returns how long a host must be out of the view before its VMs start without their disks.
func (c *Config) VirtualGracePeriod() time.Duration {
	if c.Virtual.grace != nil {
		return *c.Virtual.grace
	}
	return c.GracePeriod
}

// The drivers: QEMU by itself, or through the host's libvirt.
const (
	DriverQEMU    = "qemu"
	DriverLibvirt = "libvirt"
)

var virtualKeys = []key[Virtual]{
	{"hosts", text, word(func(v *Virtual) *string { return &v.hosts })},
	{"bridge", text, word(func(v *Virtual) *string { return &v.Bridge })},
	{"addresses", text, field[Virtual]{setPrefix, func(v *Virtual) string { return v.Addresses.String() }}},
	{"reserved", text, field[Virtual]{setReserved, showReserved}},
	{"gateway", text, field[Virtual]{setGateway, func(v *Virtual) string { return v.Gateway.String() }}},
	{"nameservers", text, field[Virtual]{setNameservers, showNameservers}},
	{"cpus", number, integer(func(v *Virtual) *int { return &v.CPUs }, 1, 1<<16)},
	{"memory", text, field[Virtual]{setMemory, func(v *Virtual) string { return strconv.FormatUint(v.Memory, 10) }}},
	{"images", text, word(func(v *Virtual) *string { return &v.Images })},
	{"dir", text, word(func(v *Virtual) *string { return &v.Dir })},
	{"disks", text, word(func(v *Virtual) *string { return &v.Disks })},
	{"driver", text, word(func(v *Virtual) *string { return &v.Driver })},
	{"consoles", text, word(func(v *Virtual) *string { return &v.Consoles })},
	{"port", number, integer(func(v *Virtual) *int { return &v.Port }, 1, 1<<16-1)},
	{"balance", text, span(func(v *Virtual) *time.Duration { return &v.Balance }, time.Second, 24*time.Hour)},
	{"grace_period", text, field[Virtual]{setGrace, showGrace}},
	{"retain_disks", text, field[Virtual]{setRetainDisks, showRetainDisks}},
}

func setGrace(v *Virtual, s string) error {
	v.grace = new(time.Duration)
	return span(func(v *Virtual) *time.Duration { return v.grace }, 0, view.MaxGracePeriod).set(v, s)
}

func showGrace(v *Virtual) string {
	if v.grace == nil {
		return ""
	}
	return v.grace.String()
}

const forever = "forever"

func setRetainDisks(v *Virtual, s string) error {
	if s == forever {
		v.RetainDisks = 0
		return nil
	}
	if err := span(func(v *Virtual) *time.Duration { return &v.RetainDisks }, time.Second, maxRetainDisks).set(v, s); err != nil {
		return fmt.Errorf("%w, or %s", err, forever)
	}
	return nil
}

func showRetainDisks(v *Virtual) string {
	if v.RetainDisks == 0 {
		return forever
	}
	return v.RetainDisks.String()
}

func setPrefix(v *Virtual, s string) (err error) {
	v.Addresses, err = netip.ParsePrefix(s)
	if err != nil || !v.Addresses.Addr().Is4() || v.Addresses.Bits() < 8 || v.Addresses.Bits() > 29 || v.Addresses != v.Addresses.Masked() {
		return fmt.Errorf("bad network %.80q; write one of IPv4 with 8 addresses or more, for example 10.78.0.0/16", s)
	}
	return nil
}

func setGateway(v *Virtual, s string) (err error) {
	if v.Gateway, err = netip.ParseAddr(s); err != nil {
		return fmt.Errorf("bad address %.80q", s)
	}
	return nil
}

// NameserversMax is how many a machine's resolver asks.
const NameserversMax = 3

func setNameservers(v *Virtual, s string) error {
	v.Nameservers = nil
	for part := range strings.FieldsFuncSeq(s, func(r rune) bool { return r == ',' || unicode.IsSpace(r) }) {
		a, err := netip.ParseAddr(part)
		if err != nil || !a.Is4() {
			return fmt.Errorf("bad address %.80q; write those of IPv4, with commas between", part)
		}
		if v.Nameservers = append(v.Nameservers, a); len(v.Nameservers) > NameserversMax {
			return fmt.Errorf("more than %d, and nobody would ask the others", NameserversMax)
		}
	}
	return nil
}

func showNameservers(v *Virtual) string {
	parts := make([]string, len(v.Nameservers))
	for i, a := range v.Nameservers {
		parts[i] = a.String()
	}
	return strings.Join(parts, ",")
}

func setMemory(v *Virtual, s string) (err error) {
	v.Memory, err = ParseSize(s)
	return err
}

// MachineDevice is the network device of a virtual machine on its host, which is there as long as the machine's
// process.
func MachineDevice(id uint64) string { return "vm" + strconv.FormatUint(id, 10) }

// ConsoleSocket is where a host's rollcall-vmd leads to the consoles of machines, beside the API's socket.
func (c *Config) ConsoleSocket() string { return filepath.Join(filepath.Dir(c.Socket), "console.sock") }

// VirtualDir is where a host keeps its machines unless the configuration says otherwise.
const VirtualDir = "/var/lib/rollcall-vmd"

// VirtualHost reports whether the node runs virtual machines.
func (c *Config) VirtualHost() bool { return slices.Contains(c.Virtual.Hosts, c.Node) }

// OfMachines reports whether this is the configuration of a virtual cluster's machines, which has the names of all that
// may ever come.
func (c *Config) OfMachines() bool {
	return len(c.Groups) == 1 && c.Groups[0].nodes == fmt.Sprintf("%s[1-%d]", c.Cluster, publish.VirtualMachinesMax)
}

// inVirtual adds a problem of a key of [virtual].
func (p *problems) inVirtual(key, format string, args ...any) {
	p.add(p.line(inVirtual, key), "virtual: "+key, fmt.Sprintf(format, args...))
}

// virtual reads the section, if there is one.
func (p *problems) virtual(c *Config, doc map[string]any) {
	section, given := doc["virtual"]
	delete(doc, "virtual")
	if !given {
		return
	}
	c.Virtual = Virtual{Images: "/var/lib/rollcall-images", Dir: VirtualDir, Driver: DriverQEMU, Port: 7748, RetainDisks: DefaultRetainDisks}
	t, ok := section.(map[string]any)
	if !ok {
		p.add(p.anywhere("virtual"), "virtual", "must be written as [virtual]")
		return
	}
	take(t, virtualKeys, &c.Virtual, p.inVirtual)
	for _, must := range []struct {
		key, example string
		missing      bool
	}{
		{"hosts", `hosts = "cn[001-016]"`, c.Virtual.hosts == ""},
		{"bridge", `bridge = "br0"`, c.Virtual.Bridge == ""},
		{"addresses", `addresses = "10.78.0.0/16"`, !c.Virtual.Addresses.IsValid()},
		{"cpus", "cpus = 14", c.Virtual.CPUs == 0},
		{"memory", `memory = "48G"`, c.Virtual.Memory == 0},
	} {
		if must.missing && p.none() {
			p.inVirtual(must.key, "missing; say for example %s", must.example)
		}
	}
}

// checkVirtual says what is impossible in the section.
func (p *problems) checkVirtual(c *Config) {
	v := &c.Virtual
	if v.hosts == "" {
		return
	}
	v.Hosts = p.listed("virtual", v.hosts)
	if err := validInterface(v.Bridge); err != nil {
		p.inVirtual("bridge", "%v", err)
	}
	if v.Gateway.IsValid() && !v.Addresses.Contains(v.Gateway) {
		p.inVirtual("gateway", "%v is not in %v", v.Gateway, v.Addresses)
	}
	for _, r := range v.Reserved {
		if !v.Addresses.Contains(r.First) || !v.Addresses.Contains(r.Last) {
			p.inVirtual("reserved", "%s is not in %v", showSpan(r), v.Addresses)
		}
	}
	for _, at := range []struct{ key, path string }{{"images", v.Images}, {"dir", v.Dir}, {"disks", v.Disks}} {
		if at.path != "" && !filepath.IsAbs(at.path) || strings.ContainsRune(at.path, 0) {
			p.inVirtual(at.key, "%.80q is not an absolute path", at.path)
		}
	}
	if v.Driver != DriverQEMU && v.Driver != DriverLibvirt {
		p.inVirtual("driver", "no such choice %.80q; one of %s, %s", v.Driver, DriverQEMU, DriverLibvirt)
	}
	if len(v.Dir) > VirtualFolderMax {
		p.inVirtual("dir", "path of %d bytes, at most %d: sockets are in it", len(v.Dir), VirtualFolderMax)
	}
}

func validInterface(name string) error {
	if name == "" || len(name) > 15 || strings.ContainsAny(name, "/: \t\n") || name == "." || name == ".." {
		return errors.New(strconv.Quote(name[:min(len(name), 80)]) + " is no name of an interface; see: ip link")
	}
	return nil
}

// reservedMax bounds how many spans of addresses may be reserved.
const reservedMax = 1024

// setReserved reads addresses, networks, and spans as in 10.78.0.1-10.78.0.20, between commas.
func setReserved(v *Virtual, text string) error {
	v.Reserved = nil
	for part := range strings.SplitSeq(text, ",") {
		if part = strings.TrimSpace(part); part == "" {
			continue
		}
		s, ok := readSpan(part)
		if !ok {
			return fmt.Errorf("bad addresses %.80q; write for example 10.78.0.1-10.78.0.20, or 10.78.0.0/24, or both with a comma between", part)
		}
		if v.Reserved = append(v.Reserved, s); len(v.Reserved) > reservedMax {
			return fmt.Errorf("more than %d parts; write neighbours as in 10.78.0.1-10.78.0.20", reservedMax)
		}
	}
	return nil
}

func readSpan(text string) (virtual.Span, bool) {
	if network, err := netip.ParsePrefix(text); err == nil && network.Addr().Is4() {
		return virtual.SpanOf(network), true
	}
	first, last, spans := strings.Cut(text, "-")
	if !spans {
		last = first
	}
	from, err := netip.ParseAddr(strings.TrimSpace(first))
	if err != nil || !from.Is4() {
		return virtual.Span{}, false
	}
	to, err := netip.ParseAddr(strings.TrimSpace(last))
	return virtual.Span{First: from, Last: to}, err == nil && to.Is4() && !to.Less(from)
}

func showSpan(s virtual.Span) string {
	if s.First == s.Last {
		return s.First.String()
	}
	return s.First.String() + "-" + s.Last.String()
}

func showReserved(v *Virtual) string {
	parts := make([]string, len(v.Reserved))
	for i, s := range v.Reserved {
		parts[i] = showSpan(s)
	}
	return strings.Join(parts, ",")
}
