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

// file is one that a machine finds in its file system.
type file struct {
	path string // from the root, without the first slash
	mode cpio.FileMode
	text string
}

// foundersMax is how many machines may found their cluster's first view.
const foundersMax = 3

// identity gives the files by which a machine knows who it and the others are. Names and addresses in them are checked:
// they need no quoting. The machine takes all in that its cluster may ever have, so that more can come later.
func identity(c *publish.HostedCluster, m *publish.VirtualMachine) ([]file, error) {
	hosts := "127.0.0.1 localhost\n"
	var founders, contacts []string
	for _, other := range c.Machines {
		at, err := netip.ParsePrefix(other.Address)
		if err != nil {
			return nil, fmt.Errorf("address of %s: %w", other.Name, err)
		}
		hosts += fmt.Sprintf("%s %s\n", at.Addr(), other.Name)
		if len(founders) < foundersMax {
			founders = append(founders, other.Name)
			contacts = append(contacts, fmt.Sprintf("%q", at.Addr().String()+":7746"))
		}
	}
	config := fmt.Sprintf(`# Written by rollcall-vmd when it started this machine.
cluster    = %q
node       = %q
interfaces = ["eth0"]
founders   = %q
contacts   = [%s]
found_wait = "2s" # not all that may come are there

[[group]]
id    = 0
nodes = "%s[1-%d]"
`, c.Name, m.Name, strings.Join(founders, ","), strings.Join(contacts, ", "), c.Name, publish.VirtualMachinesMax)
	return []file{
		{"etc", cpio.TypeDir | 0o755, ""},
		{"etc/hostname", 0o644, m.Name + "\n"},
		{"etc/hosts", 0o644, hosts},
		{"etc/rollcall", cpio.TypeDir | 0o755, ""},
		{"etc/rollcall/cluster.key", 0o400, c.Key},
		{"etc/rollcall/rollcall.toml", 0o644, config},
	}, nil
}

// hostsFile has names and addresses. Those of the machine's cluster come first in it, where nothing overrules them.
const hostsFile = "etc/hosts"

// mergeHosts is a script that leaves in a machine's file what an image, or somebody since, has there beside the names
// of its cluster, whose machines come and go.
func mergeHosts(f *file, cluster string) string {
	return fmt.Sprintf(`{ cat <<'end of file'
%send of file
grep -vxE '127\.0\.0\.1 localhost|[0-9.]+ %s[0-9]+' '/%s' 2>/dev/null || :
} >'/%[3]s.new'
chmod %04[4]o '/%[3]s.new'
mv -f '/%[3]s.new' '/%[3]s'
`, f.text, cluster, f.path, f.mode.Perm())
}

// addHosts gives the names that this host knows to a machine whose whole file system is an initrd: the file takes the
// place of the one in there.
func addHosts(files []file, others string) []file {
	files = slices.Clone(files)
	for i := range files {
		if files[i].path == hostsFile {
			files[i].text += others
		}
	}
	return files
}

// otherHosts are the lines of a file of hosts that are true on another machine, too, which has IPv4 alone.
func otherHosts(text string) string {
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

// site is what machines are told of the network around them.
type site struct {
	gateway     netip.Addr   // invalid: none
	nameservers []netip.Addr // by preference
	search      []string     // domains of names without a dot
	hosts       string       // lines of /etc/hosts, which machines may have in theirs
}

// resolvers are files that say whom this host asks for names: the second one where that is itself.
var resolvers = []string{"/etc/resolv.conf", "/run/systemd/resolve/resolv.conf"}

// hostsMax bounds the file of hosts that machines get, in bytes: each has it in its memory.
const hostsMax = 1 << 20

// siteOf takes the host's name servers unless others are configured, as far as machines reach them.
func siteOf(v *config.Virtual) *site {
	s := &site{gateway: v.Gateway, nameservers: v.Nameservers}
	for _, path := range resolvers {
		text, _ := os.ReadFile(path)
		servers, search := readResolver(string(text))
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
		s.hosts = otherHosts(string(known))
	}
	s.nameservers = s.nameservers[:min(len(s.nameservers), config.NameserversMax)]
	return s
}

// readResolver reads a file as resolv.conf(5) describes it.
func readResolver(text string) (servers []netip.Addr, search []string) {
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
		case "search", "domain": // the last one counts
			search = slices.DeleteFunc(words[1:], func(domain string) bool { return domain == "." })
		}
	}
	return servers, search
}
