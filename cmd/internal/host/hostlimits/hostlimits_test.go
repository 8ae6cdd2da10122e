package hostlimits

import (
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"rollcall/cmd/internal/config"
	"rollcall/tests/must"
)

var linuxDefaults = Limits{NeighborsIPv4: 1024, NeighborsIPv6: 1024, OpenFiles: 4096, AcceptBacklog: 4096, InputBacklog: 1000}

func clusterOf(groups, size, rails int) *config.Config {
	c := &config.Config{Groups: make([]config.Group, groups), Interfaces: make([]string, rails)}
	for i := range c.Groups {
		c.Groups[i].Nodes = make([]string, size)
	}
	return c
}

func TestCheckReportsLimitsThatAreTooLow(t *testing.T) {
	for name, c := range map[string]struct {
		limits  Limits
		cluster *config.Config
		want    string
	}{
		"one full group": {linuxDefaults, clusterOf(1, 256, 1), ""},
		"exactly enough": {linuxDefaults, clusterOf(3, 256, 1), ""},
		"rails count":    {Limits{NeighborsIPv6: 1024}, clusterOf(3, 256, 2), "net.ipv6.neigh.default.gc_thresh3=1792 "},
		"unknown limits": {Limits{}, clusterOf(248, 256, 4), ""},
		"small TCP backlogs": {Limits{AcceptBacklog: 128, SYNBacklog: 128},
			clusterOf(1, 256, 1), "net.core.somaxconn=256 net.ipv4.tcp_max_syn_backlog=256 "},
		"the largest cluster": {linuxDefaults, clusterOf(248, 256, 2),
			"net.ipv4.neigh.default.gc_thresh3=127232 net.ipv6.neigh.default.gc_thresh3=127232 LimitNOFILE=12544 net.core.netdev_max_backlog=1020 "},
	} {
		got := ""
		for _, s := range c.limits.Check(c.cluster) {
			setting := fmt.Sprintf("%s=%d", s.Name, s.Need)
			if got += setting + " "; !strings.Contains(s.Remedy(), setting) {
				t.Errorf("%s: the remedy %q does not contain %s", name, s.Remedy(), setting)
			}
		}
		if got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestPackagedLimitsSufficeForLargestCluster(t *testing.T) {
	settings := map[string]uint64{}
	for _, file := range []string{"../../packaging/sysctl.conf", "../../packaging/rollcalld.service"} {
		b, err := os.ReadFile(file)
		must.Do(t, err)
		for line := range strings.Lines(string(b)) {
			name, value, _ := strings.Cut(strings.TrimPrefix(line, "-"), "=")
			hard := value[strings.IndexByte(value, ':')+1:]
			settings[strings.TrimSpace(name)], _ = strconv.ParseUint(strings.TrimSpace(hard), 10, 64)
		}
	}
	for _, s := range linuxDefaults.Check(clusterOf(config.GroupsMax, config.GroupNodesMax, 4)) {
		if settings[s.Name] < s.Need {
			t.Errorf("the package sets %s to %d, want at least %d", s.Name, settings[s.Name], s.Need)
		}
	}
}

func TestReadAgreesWithProc(t *testing.T) {
	want := sysctl(neighborsIPv4)
	if want == 0 {
		must.SkipForHost(t, "/proc shows the neighbor table's limit only in the initial network namespace")
	}
	l := Read(&config.Config{Addresses: []netip.Addr{netip.MustParseAddr("127.0.0.1")}})
	if l.NeighborsIPv4 != want || l.NeighborsIPv6 != 0 || l.OpenFiles == 0 || l.AcceptBacklog == 0 {
		t.Errorf("got %+v, want %d IPv4 neighbors and no limit for IPv6", l, want)
	}
}

// TestGlobalRemediesNameTheLimit lets sysctl read the settings that no network namespace has, because writing them
// would change this host. TestDoctorsRemediesWork in tests/e2e runs the same command for the other settings.
func TestGlobalRemediesNameTheLimit(t *testing.T) {
	_, err := exec.LookPath("sysctl")
	must.Need(t, "needs the package procps", err)
	c := clusterOf(2, 200, 2)
	c.Addresses = []netip.Addr{netip.MustParseAddr("127.0.0.1"), netip.IPv6Loopback()}
	own := Read(c)
	if sysctl(neighborsIPv4) == 0 || sysctl(neighborsIPv6) == 0 {
		must.SkipForHost(t, "/proc shows these limits only in the initial network namespace, with IPv6")
	}
	var got []string
	for _, s := range (Limits{NeighborsIPv4: 1, NeighborsIPv6: 1, InputBacklog: 1}).Check(c) {
		setting, _, _ := strings.Cut(strings.TrimPrefix(s.Remedy(), "run sysctl -w "), fmt.Sprintf("=%d,", s.Need))
		out, err := exec.CommandContext(t.Context(), "sysctl", "-n", setting).Output()
		must.Do(t, err)
		got = append(got, strings.TrimSpace(string(out)))
	}
	if want := fmt.Sprint(own.NeighborsIPv4, own.NeighborsIPv6, own.InputBacklog); strings.Join(got, " ") != want {
		t.Errorf("the recommended settings have the values %v, but the limits are %s", got, want)
	}
}

func TestReadFindsAddressFamilyOfInterface(t *testing.T) {
	if l := Read(&config.Config{Interfaces: []string{"lo", "no-such-link"}}); l.NeighborsIPv4 == 0 {
		t.Errorf("got %+v, want a limit for IPv4", l)
	}
}

func FuzzNeighborTableUpdate(f *testing.F) {
	dump, err := syscall.NetlinkRIB(unix.RTM_GETNEIGHTBL, unix.AF_UNSPEC)
	must.Do(f, err)
	f.Add(dump[unix.SizeofNlMsghdr+sizeofNdtmsg:])
	f.Fuzz(func(_ *testing.T, b []byte) { new(NeighborTable).update(b) })
}
