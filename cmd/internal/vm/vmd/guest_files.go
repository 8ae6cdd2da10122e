package vmd

import (
	"fmt"
	"net/netip"
	"os"
	"slices"
	"strings"

	"github.com/cavaliergopher/cpio"

	"rollcall/cmd/internal/config"
	"rollcall/view/publish"
)

// guestFile is a file or directory that rollcall-vmd places in a VM's file system.
type guestFile struct {
	path string // path is relative to the root directory.
	mode cpio.FileMode
	text string
}

// foundersMax is the maximum number of founders, or bootstrap nodes, of a virtual cluster.
const foundersMax = 3

// guestFiles returns the files that give a VM its host name, its peers and its rollcalld configuration. Names and
// addresses have been validated, so they need no quoting. The configuration lists every VM that the cluster could ever
// have, so that the cluster can grow later.
func guestFiles(c *publish.HostedCluster, m *publish.VirtualMachine) ([]guestFile, error) {
	hosts := "127.0.0.1 localhost\n"
	var founders, contacts []string
	for _, other := range c.Machines {
		addr, err := netip.ParsePrefix(other.Address)
		if err != nil {
			return nil, fmt.Errorf("address of %s: %w", other.Name, err)
		}
		hosts += fmt.Sprintf("%s %s\n", addr.Addr(), other.Name)
		if len(founders) < foundersMax {
			founders = append(founders, other.Name)
			contacts = append(contacts, fmt.Sprintf("%q", addr.Addr().String()+":7746"))
		}
	}
	config := fmt.Sprintf(`# Written by rollcall-vmd when it started this VM.
cluster    = %q
node       = %q
interfaces = ["eth0"]
founders   = %q
contacts   = [%s]
found_wait = "2s" # The group below also lists VMs that do not exist yet.

[[group]]
id    = 0
nodes = "%s[1-%d]"
`, c.Name, m.Name, strings.Join(founders, ","), strings.Join(contacts, ", "), c.Name, publish.VirtualMachinesMax)
	return []guestFile{
		{"etc", cpio.TypeDir | 0o755, ""},
		{"etc/hostname", 0o644, m.Name + "\n"},
		{"etc/hosts", 0o644, hosts},
		{"etc/rollcall", cpio.TypeDir | 0o755, ""},
		{"etc/rollcall/cluster.key", 0o400, c.Key},
		{"etc/rollcall/rollcall.toml", 0o644, config},
	}, nil
}

// hostsFile is the guest's hosts(5) file. The entries of the virtual cluster come first in it, so that they take
// precedence.
const hostsFile = "etc/hosts"

// mergeHostsScript returns a shell script that replaces the virtual cluster's entries in the guest's hosts file,
// because VMs come and go. It keeps all other entries, whether they came from the image or were added later.
func mergeHostsScript(f *guestFile, cluster string) string {
	return fmt.Sprintf(`{ cat <<'end of file'
%send of file
grep -vxE '127\.0\.0\.1 localhost|[0-9.]+ %s[0-9]+' '/%s' 2>/dev/null || :
} >'/%[3]s.new'
chmod %04[4]o '/%[3]s.new'
mv -f '/%[3]s.new' '/%[3]s'
`, f.text, cluster, f.path, f.mode.Perm())
}

// addHosts returns a copy of files with the host's entries appended to the hosts file. A VM that boots from an initrd
// needs them, because this file replaces the one in the initrd.
func addHosts(files []guestFile, others string) []guestFile {
	files = slices.Clone(files)
	for i := range files {
		if files[i].path == hostsFile {
			files[i].text += others
		}
	}
	return files
}

// portableHosts returns the entries of a hosts file that are also valid inside a VM. It drops loopback and unspecified
// addresses, and IPv6, which VMs cannot use.
func portableHosts(text string) string {
	var lines strings.Builder
	for line := range strings.Lines(text) {
		line, _, _ = strings.Cut(line, "#")
		words := strings.Fields(line)
		if len(words) < 2 {
			continue
		}
		if a, err := netip.ParseAddr(words[0]); err == nil && a.Is4() && !a.IsLoopback() && !a.IsUnspecified() {
			lines.WriteString(strings.Join(words, " ") + "\n")
		}
	}
	return lines.String()
}

// siteNetwork holds the site's network settings that are passed to VMs.
type siteNetwork struct {
	gateway     netip.Addr   // gateway is the zero Addr if there is none.
	nameservers []netip.Addr // nameservers is in order of preference.
	search      []string     // search lists the DNS search domains.
	hosts       string       // hosts holds the lines of the host's /etc/hosts that are valid inside a VM.
}

// resolvConfs lists the files that name the host's DNS servers. The second has the upstream servers if the first points
// to a local stub resolver.
var resolvConfs = []string{"/etc/resolv.conf", "/run/systemd/resolve/resolv.conf"}

// hostsMax is the largest /etc/hosts, in bytes, that is passed to VMs. Each VM keeps a copy in memory.
const hostsMax = 1 << 20

// readSiteNetwork collects the network settings for VMs. Unless name servers are configured, it uses those of the host
// that VMs can reach.
func readSiteNetwork(v *config.Virtual) *siteNetwork {
	s := &siteNetwork{gateway: v.Gateway, nameservers: v.Nameservers}
	for _, path := range resolvConfs {
		text, _ := os.ReadFile(path)
		servers, search := parseResolvConf(string(text))
		if s.search == nil {
			s.search = search
		}
		if len(s.nameservers) == 0 {
			s.nameservers = slices.DeleteFunc(servers, func(a netip.Addr) bool {
				return !a.Is4() || a.IsLoopback() || !v.Gateway.IsValid() && !v.Addresses.Contains(a)
			})
		}
	}
	if known, err := os.ReadFile("/etc/hosts"); err == nil && len(known) <= hostsMax {
		s.hosts = portableHosts(string(known))
	}
	s.nameservers = s.nameservers[:min(len(s.nameservers), config.NameserversMax)]
	return s
}

// parseResolvConf parses the format described in resolv.conf(5).
func parseResolvConf(text string) (servers []netip.Addr, search []string) {
	for line := range strings.Lines(text) {
		words := strings.Fields(line)
		if len(words) < 2 {
			continue
		}
		switch words[0] {
		case "nameserver":
			if a, err := netip.ParseAddr(words[1]); err == nil {
				servers = append(servers, a)
			}
		case "search", "domain": // The last such line wins.
			search = slices.DeleteFunc(words[1:], func(domain string) bool { return domain == "." })
		}
	}
	return servers, search
}
