package vmd

import (
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/kdomanski/iso9660"

	"rollcall/cmd/internal/vm/image"
	"rollcall/tests/must"
)

// TestExistingDiskIsKept checks that a restart keeps what the VM wrote, and recreates a disk that a power cut left
// empty.
func TestExistingDiskIsKept(t *testing.T) {
	must.NeedRoot(t, "a new disk is given to the VM's user")
	if _, err := exec.LookPath("qemu-img"); err != nil {
		t.Skip("needs qemu-img: ", err)
	}
	vmDir, c := t.TempDir(), twoVMCluster()
	c.Image, c.Kernel, c.Initrd = filepath.Join(t.TempDir(), "image"), "", ""
	c.Machines[0].Identity = testIdentity
	disk := filepath.Join(vmDir, diskFile)
	for _, step := range []struct {
		path, had string
		stays     bool
	}{{c.Image, "an image of one sector", false}, {disk, "what the VM wrote", true}, {disk, "", false}} {
		text := make([]byte, 512*min(1, len(step.had)))
		copy(text, step.had)
		must.Do(t, os.WriteFile(step.path, text, 0o600))
		a := &assignment{cluster: c, spec: &c.Machines[0], images: "/"}
		if _, err := prepareBootFiles(t.Context(), vmDir, "/", a, &siteNetwork{}, nil); err != nil {
			t.Fatal(err)
		}
		if has, err := os.ReadFile(disk); err != nil || len(has) == 0 || (string(has) == string(text)) != step.stays {
			t.Errorf("after writing %q, the disk has %d bytes, %v", step.had, len(has), err)
		}
	}
}

// TestSeed reads a seed as cloud-init does, runs its boot hook, and checks the resulting guest files.
func TestSeed(t *testing.T) {
	c, dir := twoVMCluster(), t.TempDir()
	files, err := guestFiles(c, &c.Machines[1])
	must.Do(t, err)
	const users = "#cloud-config\r\nwrite_files: [] # mine\r\n"
	s := &seed{
		id: 8, name: "mpi2", addr: netip.MustParsePrefix("10.78.0.8/16"),
		siteNetwork: siteNetwork{netip.MustParseAddr("10.78.255.254"), []netip.Addr{netip.MustParseAddr("10.1.1.1")}, []string{"site.example"}, ""},
		files:       files, images: dir, userData: filepath.Join(dir, "users"), sshKeys: "first key\nsecond key",
	}
	must.Do(t, os.WriteFile(s.userData, []byte(users), 0o600))
	path := filepath.Join(dir, "seed.iso")
	must.Do(t, writeSeed(path, s))
	seedFiles := readSeed(t, path)
	if seedFiles["user-data"] != users {
		t.Errorf("unexpected user data: %q", seedFiles["user-data"])
	}
	var about struct {
		ID   string   `json:"instance-id"`
		Name string   `json:"local-hostname"`
		Keys []string `json:"public-keys"`
	}
	parse(t, seedFiles["meta-data"], &about)
	if about.ID != "rollcall-8" || about.Name != "mpi2" || !slices.Equal(about.Keys, []string{"first key", "second key"}) {
		t.Errorf("unexpected metadata: %+v", about)
	}
	var network struct {
		Config []struct {
			MAC     string `json:"mac_address"`
			Subnets []struct {
				Address, Gateway string
				Nameservers      []string `json:"dns_nameservers"`
				Search           []string `json:"dns_search"`
			}
		}
	}
	parse(t, seedFiles["network-config"], &network)
	if n := network.Config[0]; n.MAC != "02:76:0a:4e:00:08" || n.Subnets[0].Address != "10.78.0.8/16" || n.Subnets[0].Gateway != "10.78.255.254" ||
		!slices.Equal(n.Subnets[0].Nameservers, []string{"10.1.1.1"}) || !slices.Equal(n.Subnets[0].Search, []string{"site.example"}) {
		t.Errorf("unexpected network configuration: %+v", n)
	}
	var parts []struct{ Type, Content string }
	ours, ok := strings.CutPrefix(seedFiles["vendor-data"], "#cloud-config-archive\n")
	parse(t, ours, &parts)
	if !ok || len(parts) != 2 || parts[0].Type != "text/cloud-boothook" {
		t.Fatalf("unexpected vendor data: %q", seedFiles["vendor-data"])
	}
	if want := `{"manage_etc_hosts":false,"updates":{"network":{"when":["boot-new-instance","boot"]}}}` + "\n"; parts[1].Content != want {
		t.Errorf("the settings for cloud-init are %s, want %s", parts[1].Content, want)
	}
	const images = "127.0.0.1 localhost\n127.0.1.1 debian\n10.78.0.99 mpi2\n10.9.9.9 licences # of the site\n"
	hosts := filepath.Join(dir, hostsFile)
	must.Do(t, errors.Join(os.MkdirAll(filepath.Dir(hosts), 0o755), os.WriteFile(hosts, []byte(images), 0o600)))
	script := strings.ReplaceAll(parts[0].Content, "'/etc", "'"+dir+"/etc")
	for range 2 { // The hook runs at every boot, so it must be idempotent.
		run := exec.Command("sh", "-e")
		run.Stdin, run.Env = strings.NewReader(strings.Split(script, "if systemctl")[0]), append(os.Environ(), "LC_ALL=C")
		if out, err := run.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}
	for _, f := range files {
		at := filepath.Join(dir, f.path)
		info, err := os.Stat(at)
		must.Do(t, err)
		if info.IsDir() {
			continue
		}
		if f.path == hostsFile {
			f.text += "127.0.1.1 debian\n10.9.9.9 licences # of the site\n"
		}
		if text, err := os.ReadFile(at); err != nil || string(text) != f.text || info.Mode().Perm() != fs.FileMode(f.mode.Perm()) {
			t.Errorf("%s has mode %v and contents %q, %v", f.path, info.Mode(), text, err)
		}
	}

	must.Do(t, os.Truncate(s.userData, image.UserDataMax+1))
	if err := writeSeed(path, s); err == nil || !strings.Contains(err.Error(), "larger than") {
		t.Errorf("oversized user data: %v, want an error", err)
	}
	s.userData = ""
	if err := writeSeed(path, s); err != nil || !strings.HasPrefix(readSeed(t, path)["user-data"], "#cloud-config\n") {
		t.Errorf("without user data: %v", err)
	}
}

func parse(t *testing.T, text string, into any) {
	t.Helper()
	if err := json.Unmarshal([]byte(text), into); err != nil {
		t.Fatalf("%v in %q", err, text)
	}
}

// readSeed returns the files in a seed image, and checks the volume label by which cloud-init finds the image.
func readSeed(t *testing.T, path string) map[string]string {
	t.Helper()
	f, err := os.Open(path)
	must.Do(t, err)
	defer f.Close()
	system, err := iso9660.OpenImage(f)
	must.Do(t, err)
	if name, err := system.Label(); err != nil || name != "cidata" {
		t.Errorf("the volume label is %q, %v; want cidata", name, err)
	}
	root, err := system.RootDir()
	must.Do(t, err)
	files, err := root.GetChildren()
	must.Do(t, err)
	contents := map[string]string{}
	for _, file := range files {
		text, err := io.ReadAll(file.Reader())
		must.Do(t, err)
		contents[file.Name()] = string(text)
	}
	return contents
}
