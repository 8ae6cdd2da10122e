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

	"rollcall/cmd/internal/image"
	"rollcall/tests/must"
)

// TestDiskStays: what a machine wrote is there when it is started again, and a disk that a power cut left empty is made
// anew.
func TestDiskStays(t *testing.T) {
	if _, err := exec.LookPath("qemu-img"); err != nil {
		t.Skip("needs qemu-img: ", err)
	}
	folder, c := t.TempDir(), pair()
	c.Image, c.Kernel, c.Initrd = filepath.Join(t.TempDir(), "image"), "", ""
	disk := filepath.Join(folder, diskFile)
	for _, step := range []struct {
		path, had string
		stays     bool
	}{{c.Image, "an image of one sector", false}, {disk, "what the machine wrote", true}, {disk, "", false}} {
		text := make([]byte, 512*min(1, len(step.had)))
		copy(text, step.had)
		must.Do(t, os.WriteFile(step.path, text, 0o600))
		if _, err := prepare(t.Context(), folder, &order{c, &c.Machines[0], nil}, &site{}, ""); err != nil {
			t.Fatal(err)
		}
		if has, err := os.ReadFile(disk); err != nil || len(has) == 0 || (string(has) == string(text)) != step.stays {
			t.Errorf("after %q the disk has %d bytes, %v", step.had, len(has), err)
		}
	}
}

// TestSeed reads a seed as cloud-init does, and runs its script: the machine then has the files that are for it.
func TestSeed(t *testing.T) {
	c, dir := pair(), t.TempDir()
	files, err := identity(c, &c.Machines[1])
	must.Do(t, err)
	const users = "#cloud-config\r\nwrite_files: [] # mine\r\n"
	s := &seed{
		id: 8, name: "mpi2", at: netip.MustParsePrefix("10.78.0.8/16"),
		site:  site{netip.MustParseAddr("10.78.255.254"), []netip.Addr{netip.MustParseAddr("10.1.1.1")}, []string{"site.example"}, ""},
		files: files, userData: filepath.Join(dir, "users"),
	}
	must.Do(t, os.WriteFile(s.userData, []byte(users), 0o600))
	path := filepath.Join(dir, "seed.iso")
	must.Do(t, writeSeed(path, s))
	has := readSeed(t, path)
	if has["user-data"] != users {
		t.Errorf("the user's data are %q", has["user-data"])
	}
	var about struct {
		ID   string `json:"instance-id"`
		Name string `json:"local-hostname"`
	}
	parse(t, has["meta-data"], &about)
	if about.ID != "rollcall-8" || about.Name != "mpi2" {
		t.Errorf("the machine is %+v", about)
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
	parse(t, has["network-config"], &network)
	if n := network.Config[0]; n.MAC != "02:76:0a:4e:00:08" || n.Subnets[0].Address != "10.78.0.8/16" || n.Subnets[0].Gateway != "10.78.255.254" ||
		!slices.Equal(n.Subnets[0].Nameservers, []string{"10.1.1.1"}) || !slices.Equal(n.Subnets[0].Search, []string{"site.example"}) {
		t.Errorf("the network is %+v", n)
	}
	var parts []struct{ Type, Content string }
	ours, ok := strings.CutPrefix(has["vendor-data"], "#cloud-config-archive\n")
	parse(t, ours, &parts)
	if !ok || len(parts) != 2 || parts[0].Type != "text/cloud-boothook" {
		t.Fatalf("the vendor's data are %q", has["vendor-data"])
	}
	const images = "127.0.0.1 localhost\n127.0.1.1 debian\n10.78.0.99 mpi2\n10.9.9.9 licences # of the site\n"
	hosts := filepath.Join(dir, hostsFile)
	must.Do(t, errors.Join(os.MkdirAll(filepath.Dir(hosts), 0o755), os.WriteFile(hosts, []byte(images), 0o600)))
	script := strings.ReplaceAll(parts[0].Content, "'/etc", "'"+dir+"/etc")
	for range 2 { // boots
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
			t.Errorf("%s has mode %v and %q, %v", f.path, info.Mode(), text, err)
		}
	}

	must.Do(t, os.Truncate(s.userData, image.UserDataMax+1))
	if err := writeSeed(path, s); err == nil || !strings.Contains(err.Error(), "more than") {
		t.Errorf("user data without an end: %v", err)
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

// readSeed gives the files of a file system that has the name by which cloud-init finds it.
func readSeed(t *testing.T, path string) map[string]string {
	t.Helper()
	f, err := os.Open(path)
	must.Do(t, err)
	defer f.Close()
	system, err := iso9660.OpenImage(f)
	must.Do(t, err)
	if name, err := system.Label(); err != nil || name != "cidata" {
		t.Errorf("the file system is %q, %v", name, err)
	}
	root, err := system.RootDir()
	must.Do(t, err)
	files, err := root.GetChildren()
	must.Do(t, err)
	has := map[string]string{}
	for _, file := range files {
		text, err := io.ReadAll(file.Reader())
		must.Do(t, err)
		has[file.Name()] = string(text)
	}
	return has
}
