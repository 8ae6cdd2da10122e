package vmd

import (
	"bytes"
	"errors"
	"io"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/cavaliergopher/cpio"
	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"rollcall/cmd/internal/config"
	"rollcall/tests/must"
	"rollcall/view/publish"
)

// twoVMCluster returns a virtual cluster of two VMs, of which mpi2 (ID 8) is assigned to this host.
func twoVMCluster() *publish.HostedCluster {
	return &publish.HostedCluster{
		VirtualSpec: publish.VirtualSpec{Name: "mpi", Count: 2, Kernel: "/images/vmlinuz", CPUs: 1, Memory: 512 << 20},
		Key:         "secret\n", Here: []string{"mpi2"},
		Machines: []publish.VirtualMachine{{ID: 7, Name: "mpi1", Address: "10.78.0.7/16"}, {ID: 8, Name: "mpi2", Address: "10.78.0.8/16"}},
	}
}

// TestGuestConfigIsValid checks that a VM's configuration parses and lists the VMs that may be added later.
func TestGuestConfigIsValid(t *testing.T) {
	c := twoVMCluster()
	files, err := guestFiles(c, &c.Machines[1])
	must.Do(t, err)
	accel := map[string]guestFile{}
	for _, f := range files {
		accel[f.path] = f
	}
	if f := accel["etc/rollcall/cluster.key"]; f.text != c.Key || f.mode.Perm() != 0o400 {
		t.Errorf("the key file has contents %q and mode %v", f.text, f.mode)
	}
	cfg, err := config.Parse("rollcall.toml", []byte(accel["etc/rollcall/rollcall.toml"].text), nil)
	must.Do(t, err)
	if cfg.Cluster != "mpi" || cfg.Node != "mpi2" || len(cfg.OwnGroup().Nodes) != publish.VirtualMachinesMax || !cfg.IsVirtualCluster() {
		t.Errorf("unexpected configuration: %v", cfg)
	}
	if diff := cmp.Diff([]string{"10.78.0.7:7746", "10.78.0.8:7746"}, cfg.Contacts); diff != "" {
		t.Error(diff)
	}
	if want := "127.0.0.1 localhost\n10.78.0.7 mpi1\n10.78.0.8 mpi2\n"; accel["etc/hosts"].text != want {
		t.Errorf("unexpected /etc/hosts: %q", accel["etc/hosts"].text)
	}
}

// TestInitramfsIsAppended checks that the generated archive follows the user's initrd at a multiple of four bytes, as
// the kernel requires.
func TestInitramfsIsAppended(t *testing.T) {
	dir := t.TempDir()
	users, to := filepath.Join(dir, "users"), filepath.Join(dir, "to")
	must.Do(t, os.WriteFile(users, []byte("seven b"), 0o644))
	files := []guestFile{{"etc", cpio.TypeDir | 0o755, ""}, {"etc/a", 0o400, "some text"}, {"etc/b", 0o644, ""}}
	must.Do(t, writeInitramfs(to, dir, users, files))
	all, err := os.ReadFile(to)
	must.Do(t, err)
	archive, ok := bytes.CutPrefix(all, []byte("seven b\x00"))
	if !ok {
		t.Fatalf("the file begins with %q", all[:8])
	}
	r := cpio.NewReader(bytes.NewReader(archive))
	for _, want := range files {
		h, err := r.Next()
		must.Do(t, err)
		if text, err := io.ReadAll(r); err != nil || h.Name != want.path || h.Mode.Perm() != want.mode.Perm() || string(text) != want.text {
			t.Errorf("entry %+v contains %q, %v; want %+v", h, text, err, want)
		}
	}
	if _, err := r.Next(); !errors.Is(err, io.EOF) {
		t.Errorf("after the last entry: %v, want EOF", err)
	}
	if tool, err := exec.LookPath("cpio"); err == nil {
		c := exec.Command(tool, "--list", "--quiet")
		c.Stdin = bytes.NewReader(archive)
		if out, err := c.CombinedOutput(); err != nil || string(out) != "etc\netc/a\netc/b\n" {
			t.Errorf("cpio lists %q, %v", out, err)
		}
	}
	if err := writeInitramfs(to, dir, filepath.Join(dir, "none"), nil); err == nil {
		t.Error("writeInitramfs succeeded with a missing initrd")
	}
}

// TestAddHosts checks that a diskless VM gets the host's /etc/hosts entries, except those that are valid only on the
// host.
func TestAddHosts(t *testing.T) {
	const known = "127.0.0.1\tlocalhost\n127.0.1.1 cn001\n::1 ip6-localhost\r\n\n# site\n" +
		"10.9.9.9\tlicences lic  # one\nbroken\n0.0.0.0 nowhere\n10.9.9.8 home"
	files := []guestFile{{"etc/hostname", 0o644, "mpi1\n"}, {hostsFile, 0o644, "10.78.0.1 mpi1\n"}}
	got := addHosts(files, portableHosts(known))
	if want := "10.78.0.1 mpi1\n10.9.9.9 licences lic\n10.9.9.8 home\n"; got[1].text != want || got[0].text != "mpi1\n" || files[1].text == want {
		t.Errorf("got %+v from %+v", got, files)
	}
}

// TestVMsUseReachableNameServers checks that VMs get the host's name servers only if they can reach them.
func TestVMsUseReachableNameServers(t *testing.T) {
	dir := t.TempDir()
	defer func(before []string) { resolvConfs = before }(resolvConfs)
	resolvConfs = []string{filepath.Join(dir, "resolv.conf"), filepath.Join(dir, "beyond")}
	const upstream = "# made by a resolver of this host\nnameserver 10.1.1.1\nnameserver 10.78.0.9\nnameserver fd00::1\nsearch site.example example\n"
	gateway := netip.MustParseAddr("10.78.0.1")
	addrs := func(list ...string) (a []netip.Addr) {
		for _, text := range list {
			a = append(a, netip.MustParseAddr(text))
		}
		return a
	}
	for _, c := range []struct {
		name, first string
		gateway     netip.Addr
		given, want []netip.Addr
		search      []string
	}{
		{"the host's servers", "nameserver 10.1.1.2\r\nsearch .\n", gateway, nil, addrs("10.1.1.2"), []string{}},
		{"behind a local stub resolver", "nameserver 127.0.0.53\nsearch site.example\n",
			gateway, nil, addrs("10.1.1.1", "10.78.0.9"), []string{"site.example"}},
		{"without a gateway", "", netip.Addr{}, nil, addrs("10.78.0.9"), []string{"site.example", "example"}},
		{"configured", "nameserver 10.1.1.2\n", netip.Addr{}, addrs("10.5.5.5"), addrs("10.5.5.5"), []string{"site.example", "example"}},
	} {
		for path, text := range map[string]string{resolvConfs[0]: c.first, resolvConfs[1]: upstream} {
			must.Do(t, os.WriteFile(path, []byte(text), 0o600))
		}
		s := readSiteNetwork(&config.Virtual{Addresses: netip.MustParsePrefix("10.78.0.0/16"), Gateway: c.gateway, Nameservers: c.given})
		if diff := cmp.Diff(c.want, s.nameservers, cmpopts.EquateComparable(netip.Addr{})); diff != "" {
			t.Errorf("%s: %s", c.name, diff)
		}
		if diff := cmp.Diff(c.search, s.search); diff != "" {
			t.Errorf("%s: %s", c.name, diff)
		}
	}
}
