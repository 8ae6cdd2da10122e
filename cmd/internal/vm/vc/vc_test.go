package vc

import (
	"bytes"
	"strings"
	"testing"

	"rollcall/cmd/internal/cli/clitest"
	"rollcall/cmd/internal/cli/command"
	"rollcall/view/publish"
)

// TestRoomShowsCapacity checks that vc room shows each host's free capacity and the VMs without a standby host.
func TestRoomShowsCapacity(t *testing.T) {
	f := clitest.Start(t)
	f.Hosts = []publish.VirtualHost{
		{Name: "cn001", Machines: 1, CPUs: 14, Memory: 48 << 30, CPUsLeft: 12, MemoryLeft: 46 << 30},
		{Name: "cn002", Machines: 2, Keeps: 1, CPUs: 14, Memory: 48 << 30, CPUsLeft: 8, MemoryLeft: 42<<30 + 1<<29},
	}
	const want = `HOST   MACHINES  KEEPS  CPUS LEFT  MEMORY LEFT
cn001  1         0      12 of 14   46G of 48G
cn002  2         1      8 of 14    42.5G of 48G
`
	r := invoke(t.Context(), f.Socket, "vc", "room")
	if r.Code != command.ExitOK || r.Stdout != want || r.Stderr != "no other host has capacity for mpi[1-3] after a host failure\n" {
		t.Error(r, r.Stderr)
	}
	if r := invoke(t.Context(), f.Socket, "vc", "room", "-o", "nodeset"); r.Stdout != "mpi[1-3]\n" {
		t.Error(r)
	}
}

const wholeSpec = `# as people write it
name = "mpi"
count = 8
image = "debian, 12.qcow2"
disk = "20G"
user_data = "mpi.yaml"
kernel = "vmlinuz"
initrd = 'node.img'
append = "root=/dev/vda1 quiet"
cpus = 2
memory = "2 GiB"
max_per_host = 2
hosts = "cn[001-004]"
wait_for_host = "10m"
`

func TestReadSpec(t *testing.T) {
	want := publish.VirtualSpec{
		Name: "mpi", Count: 8, Image: "debian, 12.qcow2", Disk: 20 << 30, UserData: "mpi.yaml",
		Kernel: "vmlinuz", Initrd: "node.img", Append: "root=/dev/vda1 quiet",
		CPUs: 2, Memory: 2 << 30, MaxPerHost: 2, Hosts: "cn[001-004]", Wait: 600,
	}
	for name, text := range map[string]string{
		"clean":                   wholeSpec,
		"saved under Windows":     "\ufeff" + strings.ReplaceAll(wholeSpec, "\n", "\r\n"),
		"without a final newline": strings.TrimSuffix(wholeSpec, "\n"),
		"with extra white space":  strings.ReplaceAll(wholeSpec, " = ", "\t=  "),
	} {
		if got, _, err := readSpec(strings.NewReader(text), ""); err != nil || *got != want {
			t.Errorf("%s: %+v, %v", name, got, err)
		}
	}
	if got, _, err := readSpec(strings.NewReader(`name = "mpi"`), ""); err != nil ||
		*got != (publish.VirtualSpec{Name: "mpi", Count: 1, CPUs: 1, Memory: 1 << 30}) {
		t.Errorf("defaults: %+v, %v", got, err)
	}
	for text, why := range map[string]string{
		"":                                  "no name",
		"name = \"mpi\"\ncoun = 3":          "unknown key coun",
		"name = \"mpi\"\n[disc]\nsize = 3":  "unknown key disc",
		"name = \"mpi\"\ndisk = \"3 fine\"": "disk: bad size",
		"name = \"mpi\"\nwait_for_host = \"-1s\"": "wait_for_host: bad duration",
		"name = \"mpi\"\nmemory = \"much\"":       "memory: bad size",
		"name = \"mpi\"\ncount = \"3\"":           "count",
		"name = \"mpi\"\ncount = 3 4":             "line 2",
		strings.Repeat("# none\n", specMax/7+1):   "longer than",
	} {
		if got, _, err := readSpec(strings.NewReader(text), ""); err == nil || !strings.Contains(err.Error(), why) {
			t.Errorf("%.40q gives %+v, %v; want %s", text, got, err, why)
		}
	}
}

func FuzzReadSpec(f *testing.F) {
	f.Add([]byte(wholeSpec))
	f.Add([]byte("name = \"x\"\n[a.b]\nc = [1, {d = 2}]"))
	f.Fuzz(func(t *testing.T, text []byte) {
		if bytes.Contains(bytes.ToLower(text), []byte("ssh_key")) {
			return // The parser would open the file that this key names.
		}
		if spec, _, err := readSpec(bytes.NewReader(text), ""); err == nil && spec.Name == "" {
			t.Error("accepted a cluster without a name")
		}
	})
}
