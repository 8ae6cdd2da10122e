package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"rollcall/cmd/testbridge"
	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/labtest"
	"rollcall/tests/must"
)

// TestManualInstalls follows docs/install.md with the page's own commands, names and defaults. It also counts the
// commands that a newcomer types between installing the package and seeing the first view.
func TestManualInstalls(t *testing.T) {
	t.Parallel()
	t.Run("from a hostlist", retryOnStall(func(t T) {
		s := newBareSite(t, cluster.Options{Nodes: 4}, "head1", "cn001", "cn002", "cn003")
		s.resolve(s.hosts...)
		if diff := cmp.Diff(map[string]int{"head1": 4, "cn001": 1, "cn002": 1, "cn003": 1}, s.install()); diff != "" {
			t.Errorf("commands on each host (-want +got):\n%s", diff)
		}
	}))
	t.Run("from Slurm without the name of the head node", func(t *testing.T) {
		must.Suite(t, "manual")
		s := newBareSite(t, cluster.Options{Nodes: 4}, "head1", "cn001", "cn002", "cn003")
		s.resolve(s.hosts[1:]...)
		dir := t.TempDir()
		s.must(os.WriteFile(dir+"/slurm.conf", []byte("NodeName=n[1-3] NodeHostname=cn[001-003]\n"), 0o644))
		s.must(os.WriteFile(dir+"/topology.conf", []byte("SwitchName=s1 Nodes=n[1-2]\n"), 0o644))
		s.manual = strings.Replace(s.manual, "'cn[001-003]'", "--slurm "+dir, 1)
		s.install()
	})
}

// bareSite is a lab whose hosts have names of their own, and neither a configuration nor a key. Unlike in the other
// procedures, all daemons read unchanged copies of one file.
type bareSite struct {
	*operator
	hosts []string                 // hosts lists the host names, with the head node first.
	nodes map[string]*cluster.Node // nodes maps each host name to its node of the lab.
	links string                   // links is a directory with a link to each node's directory, under its host name.
}

func newBareSite(t T, options cluster.Options, hosts ...string) *bareSite {
	t.Parallel()
	options.Interval = defaultInterval
	links := t.TempDir()
	s := &bareSite{operator: newOperator(t, options), hosts: hosts, nodes: map[string]*cluster.Node{}, links: links}
	for i, n := range s.Nodes() {
		s.nodes[hosts[i]] = n
		s.must(os.Remove(n.Config()))
		s.must(os.Remove(keyOf(n)))
		s.must(os.Mkdir(n.Dir+"/lib", 0o755))
		s.must(os.WriteFile(n.Dir+"/lib/rollcall"+testbridge.PersistentSuffix, nil, 0o600))
		s.must(os.Symlink(n.Dir, filepath.Join(links, hosts[i])))
	}
	return s
}

// resolve lists only the given hosts in the /etc/hosts of all nodes.
func (s *bareSite) resolve(hosts ...string) {
	var text []byte
	for _, host := range hosts {
		text = fmt.Appendln(text, s.nodes[host].IPv4, host)
	}
	s.must(os.WriteFile(filepath.Join(filepath.Dir(s.KeyFile()), "hosts"), text, 0o644))
}

// install follows both procedures, and returns the number of commands that the first one ran on each host.
func (s *bareSite) install() map[string]int {
	typed := s.followOnHosts("Install a cluster")
	s.followOnHosts("Check the installation")
	return typed
}

// followOnHosts performs the steps under a heading, and counts the commands on each host. The lab has no packages.
func (s *bareSite) followOnHosts(heading string) map[string]int {
	typed := map[string]int{}
	for _, step := range stepStart.Split(s.section(heading), -1)[1:] {
		hosts := s.hosts[:1]
		if strings.HasPrefix(step, "On every node") {
			hosts = s.hosts
		}
		for _, match := range stepCommand.FindAllStringSubmatch(step, -1) {
			if command := match[1]; command != "make packages" && !strings.HasPrefix(command, "dpkg -i ") {
				for _, host := range hosts {
					s.enter(host, command)
					typed[host]++
				}
			}
		}
	}
	return typed
}

// enter runs one command of the manual on a host. It repeats `rollcall view` until all hosts are alive.
func (s *bareSite) enter(host, command string) {
	s.Helper()
	switch command {
	case "systemctl enable --now rollcalld":
		s.startDaemon(host)
	case "rollcall view":
		allAlive := regexp.MustCompile(fmt.Sprintf(`alive +%d `, len(s.hosts)))
		labtest.Poll(s, waitTimeout, "all hosts are alive", func() string {
			if err := s.shell(s.nodes[host], s.script(host, command)); err != nil || !allAlive.MatchString(s.output) {
				return fmt.Sprintf("%v: %s", err, s.output)
			}
			return ""
		})
	default:
		if err := s.shell(s.nodes[host], s.script(host, command)); err != nil {
			s.Fatalf("%s on %s: %v: %s", command, host, err, s.output)
		}
	}
	s.Logf("%s# %s\n%s", host, command, s.output)
}

// script returns a shell script that runs a command with a host's name and its own /var/lib. The directory of
// ROLLCALL_CONFIG, which is the node's own, takes the place of /etc/rollcall, and a local copy takes the place of scp.
func (s *bareSite) script(host, command string) string {
	return fmt.Sprintf(`exec unshare --uts --mount sh -e <<'END'
hostname %[1]s
mount --bind %[2]s/%[1]s/lib /var/lib
scp() { cp "$1" "$2" "$3" "%[2]s/${4%%%%:*}/"; }
%[3]s
END`, host, s.links, strings.ReplaceAll(command, "/etc/rollcall", "${ROLLCALL_CONFIG%/*}"))
}

// startDaemon starts a host's daemon, which runs until the lab is removed. The hosts share one BPF file system.
func (s *bareSite) startDaemon(host string) {
	n := s.nodes[host]
	daemon := exec.Command("/bin/sh", "-c", s.script(host, fmt.Sprintf(
		"exec rollcalld --config /etc/rollcall/rollcall.toml --pin-dir %s >>%s 2>&1", n.PinDir(), n.Log())))
	daemon.Env = labtest.Env("PATH=" + labtest.Dir() + ":/usr/bin:/bin")
	s.must(s.StartOn(n.Name, daemon))
	go daemon.Wait() // Avoid leaving a zombie.
	labtest.Poll(s, waitTimeout, "the daemon of "+host+" answers", func() string {
		if err := s.shell(n, "rollcall status"); err != nil {
			return s.output
		}
		return ""
	})
}
