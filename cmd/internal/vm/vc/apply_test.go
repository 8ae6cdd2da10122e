package vc

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"rollcall/cmd/internal/cli/clitest"
	"rollcall/tests/must"
	"rollcall/view/publish"
)

func TestApplyChangesOnlyGivenKeys(t *testing.T) {
	old := publish.VirtualSpec{
		Name: "db", Count: 3, Image: "/images/a", Disk: 1 << 30, UserData: "/images/u", Kernel: "/images/k", Initrd: "/images/i", Append: "quiet",
		CPUs: 2, Memory: 2 << 30, MaxPerHost: 1, Hosts: "cn[1-4]", Wait: -1,
	}
	existing := &publish.VirtualCluster{VirtualSpec: old, Machines: []publish.VirtualMachine{{Name: "db1"}, {Name: "db3"}, {Name: "db4"}}}
	for file, want := range map[string]string{
		"": "changes nothing",
		"image = 'a'\nhosts = 'cn4,cn[1-3]'\nmemory = '2048M'": "changes nothing",
		"Memory = '4G'":        "changes memory from 2G to 4G, effective when a VM next starts",
		"disk = '2G'":          "changes disk from 1G to 2G, effective only for new disks",
		"hosts = ''":           `changes hosts from "cn[1-4]" to "", effective when a VM next needs a host`,
		"wait_for_host = '0s'": "changes wait_for_host from forever to 0s, effective now",
		"count = 5":            "changes count from 3 to 5, effective now\nadds db[2,5]",
		"count = 1":            "changes count from 3 to 1, effective now\nremoves db[3-4]; rollcall vc disks lists any retained disks",
	} {
		spec, given, err := readSpec(strings.NewReader("name = 'db'\n"+file), "")
		must.Do(t, err)
		var out strings.Builder
		must.Do(t, planApply(&publish.VirtualDocument{Images: "/images"}, existing, spec, given).print(&out))
		if out.String() != want+"\n" || (*spec == old) != (want == "changes nothing") {
			t.Errorf("%q prints %q and requests %+v, want %q", file, out.String(), spec, want)
		}
	}
}

func TestApplySendsTheNumberOfVMsThatItRead(t *testing.T) {
	file := filepath.Join(t.TempDir(), "mpi.toml")
	must.Do(t, os.WriteFile(file, []byte("name = 'mpi'\ncount = 1"), 0o600))
	if r := invoke(t.Context(), clitest.Start(t).Socket, "vc", "apply", file); !strings.Contains(r.Stderr, `requested: apply "" 3 `) {
		t.Error(r)
	}
}
