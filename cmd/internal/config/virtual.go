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

// VirtualDirMax is the maximum length in bytes of Virtual.Dir. The directory contains Unix sockets, whose paths are
// limited.
const VirtualDirMax = 64

// Virtual is the [virtual] table, which says which hosts run VMs and which resources each host offers.
type Virtual struct {
	Hosts       []string       // Hosts names the nodes that run VMs. It is empty if the table is missing.
	Bridge      string         // Bridge is the Linux bridge to which VMs are connected.
	Addresses   netip.Prefix   // Addresses is the network from which VMs get their addresses.
	Reserved    []virtual.Span // Reserved lists the parts of Addresses that no VM gets.
	Gateway     netip.Addr     // Gateway is the VMs' default route. It is invalid if they have none.
	Nameservers []netip.Addr   // Nameservers is empty if VMs use the name servers of their host.
	CPUs        int            // CPUs is the number of CPUs that each host offers to all its VMs together.
	Memory      uint64         // Memory is the number of bytes that each host offers to all its VMs together.
	Images      string         // Images is the directory of the files that VMs may boot.
	Dir         string         // Dir is the directory in which a host keeps the files of its VMs.
	Disks       string         // Disks is the shared directory of VM disks. It is empty if disks are local.
	Driver      string         // Driver is DriverQEMU or DriverLibvirt.
	// Consoles is the Unix group that may use VM consoles. If it is empty, only root may.
	Consoles string
	Port     int // Port is the TCP port on which a host accepts live migrations.
	// Balance is how long the set of hosts must be stable before VMs are rebalanced. 0 disables rebalancing.
	Balance time.Duration

	// RetainDisks is how long a host keeps a disk whose VM has a newer one or was removed. 0 means forever.
	RetainDisks time.Duration
	// ShutdownTimeout is how long guests get to shut down when their host does, or when their VMs are removed.
	// With 0, they are powered off.
	ShutdownTimeout time.Duration

	hosts string         // hosts is the unexpanded hostlist.
	grace *time.Duration // grace overrides Config.GracePeriod. It is nil if the key is not set.
}

// maxRetainDisks limits retain_disks, unless that is forever.
const maxRetainDisks = 365 * 24 * time.Hour

// The default and the maximum of the time that guests get to shut down.
const (
	DefaultShutdownTimeout = time.Minute
	MaxShutdownTimeout     = virtual.ShutdownMax * time.Second
)

// VirtualGracePeriod returns how long a host must be out of the view before its VMs start on other hosts.
func (c *Config) VirtualGracePeriod() time.Duration {
	if c.Virtual.grace != nil {
		return *c.Virtual.grace
	}
	return c.GracePeriod
}

// The values of the key driver: run QEMU directly, or through the host's libvirt.
const (
	DriverQEMU    = "qemu"
	DriverLibvirt = "libvirt"
)

func setGrace(v *Virtual, s string) error {
	v.grace = new(time.Duration)
	return durationField(func(v *Virtual) *time.Duration { return v.grace }, 0, view.MaxGracePeriod).set(v, s)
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
	if err := durationField(func(v *Virtual) *time.Duration { return &v.RetainDisks }, time.Second, maxRetainDisks).set(v, s); err != nil {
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
		return fmt.Errorf("bad network %.80q; give an IPv4 network with a prefix length of 8 to 29, for example 10.78.0.0/16", s)
	}
	return nil
}

func setGateway(v *Virtual, s string) (err error) {
	if v.Gateway, err = netip.ParseAddr(s); err != nil {
		return fmt.Errorf("bad address %.80q", s)
	}
	return nil
}

// NameserversMax is the number of name servers that a VM's resolver uses.
const NameserversMax = 3

func setNameservers(v *Virtual, s string) error {
	v.Nameservers = nil
	for part := range strings.FieldsFuncSeq(s, func(r rune) bool { return r == ',' || unicode.IsSpace(r) }) {
		a, err := netip.ParseAddr(part)
		if err != nil || !a.Is4() {
			return fmt.Errorf("bad address %.80q; give IPv4 addresses, separated by commas", part)
		}
		if v.Nameservers = append(v.Nameservers, a); len(v.Nameservers) > NameserversMax {
			return fmt.Errorf("more than %d name servers; a resolver ignores the rest", NameserversMax)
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

// VMDevice returns the name of a VM's network device on its host. The device exists as long as the VM's process
// does.
func VMDevice(id uint64) string { return "vm" + strconv.FormatUint(id, 10) }

// ConsoleSocket returns the socket on which rollcall-vmd serves VM consoles. It is next to the API socket.
func (c *Config) ConsoleSocket() string { return filepath.Join(filepath.Dir(c.Socket), "console.sock") }

// VirtualDir is the default of Virtual.Dir.
const VirtualDir = "/var/lib/rollcall-vmd"

// VirtualHost reports whether this node runs VMs.
func (c *Config) VirtualHost() bool { return slices.Contains(c.Virtual.Hosts, c.Node) }

// IsVirtualCluster reports whether this is the generated configuration of a virtual cluster. Such a configuration lists
// every VM that the cluster could ever have.
func (c *Config) IsVirtualCluster() bool {
	return len(c.Groups) == 1 && c.Groups[0].nodes == fmt.Sprintf("%s[1-%d]", c.Cluster, publish.VirtualMachinesMax)
}

// inVirtual records a problem with a key of [virtual].
func (p *problems) inVirtual(key, format string, args ...any) {
	p.add(p.line(inVirtual, key), "virtual: "+key, fmt.Sprintf(format, args...))
}

// decodeVirtual reads the [virtual] table, if there is one.
func (p *problems) decodeVirtual(c *Config, doc map[string]any) {
	section, given := doc["virtual"]
	delete(doc, "virtual")
	if !given {
		return
	}
	c.Virtual = *defaultsOf(virtualKeys)
	t, ok := section.(map[string]any)
	if !ok {
		p.add(p.findAnywhere("virtual"), "virtual", "must be written as [virtual]")
		return
	}
	decodeTable(t, virtualKeys, &c.Virtual, p.inVirtual)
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
		if must.missing && p.empty() {
			p.inVirtual(must.key, "missing; set for example %s", must.example)
		}
	}
}

// checkVirtual validates the [virtual] table.
func (p *problems) checkVirtual(c *Config) {
	v := &c.Virtual
	if v.hosts == "" {
		return
	}
	v.Hosts = p.expandKnownNodes("virtual", v.hosts)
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
	checkKeys(virtualKeys, v, p.inVirtual)
	if len(v.Dir) > VirtualDirMax {
		p.inVirtual("dir", "the path has %d bytes, but at most %d are allowed because it contains sockets", len(v.Dir), VirtualDirMax)
	}
}

func validInterface(name string) error {
	if name == "" || len(name) > 15 || strings.ContainsAny(name, "/: \t\n") || name == "." || name == ".." {
		return errors.New(strconv.Quote(name[:min(len(name), 80)]) + " is not a valid interface name; ip link lists the interfaces")
	}
	return nil
}

// reservedMax is the maximum number of reserved address ranges.
const reservedMax = 1024

// setReserved parses a comma-separated list of addresses, networks and ranges such as 10.78.0.1-10.78.0.20.
func setReserved(v *Virtual, text string) error {
	v.Reserved = nil
	for part := range strings.SplitSeq(text, ",") {
		if part = strings.TrimSpace(part); part == "" {
			continue
		}
		s, ok := readSpan(part)
		if !ok {
			return fmt.Errorf("bad addresses %.80q; write for example 10.78.0.1-10.78.0.20 or 10.78.0.0/24, and separate several with commas", part)
		}
		if v.Reserved = append(v.Reserved, s); len(v.Reserved) > reservedMax {
			return fmt.Errorf("more than %d entries; combine adjacent addresses, as in 10.78.0.1-10.78.0.20", reservedMax)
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

// Offers returns the configured VM hosts with the CPUs and memory that each provides.
func (v *Virtual) Offers() (hosts []virtual.Host) {
	for _, name := range v.Hosts {
		hosts = append(hosts, virtual.Host{Home: virtual.Home{Name: name}, CPUs: v.CPUs, Memory: v.Memory})
	}
	return hosts
}

// Network returns the network from which VMs get their addresses. The gateway's address is reserved.
func (v *Virtual) Network() virtual.Network {
	n := virtual.Network{Addresses: v.Addresses, Reserved: v.Reserved}
	if v.Gateway.IsValid() {
		n.Reserved = append(slices.Clip(n.Reserved), virtual.Span{First: v.Gateway, Last: v.Gateway})
	}
	return n
}
