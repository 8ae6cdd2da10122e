package virtual

import "testing"

// TestHostWithoutStorageGetsOnlyDisklessVMs also checks that a VM which the host gives up starts on another host.
func TestHostWithoutStorageGetsOnlyDisklessVMs(t *testing.T) {
	table, hosts := &Table{}, hostsOf(2, 2, 8, 8<<30)
	apply := func(o *Command) {
		t.Helper()
		next, err := table.Give(o)
		if err != nil {
			t.Fatal(err)
		}
		for i := range hosts {
			hosts[i].NoStorage = next.LacksStorage(hosts[i].Name)
		}
		table = next.Place(hosts)
	}
	apply(&Command{Kind: CommandCreate, Spec: &Spec{Name: "db", Count: 1, Image: "/image", CPUs: 1, Memory: 1 << 30}})
	_, db := table.Machine("db1")
	broken, healthy := db.Host, db.Next
	apply(&Command{Kind: CommandAway, Host: StorageOf(broken), Names: "db1", Version: table.Version, Why: "it hangs"})
	apply(&Command{Kind: CommandRelease, Host: broken, Names: "db1", Version: table.Version})
	if _, db = table.Machine("db1"); db.Stopped || db.Host != healthy || db.Next != "" || db.Failed.Last != broken {
		t.Errorf("after %s lost the storage: %+v", broken, db)
	}
	apply(&Command{Kind: CommandCreate, Spec: &Spec{Name: "web", Count: 1, Kernel: "/kernel", CPUs: 1, Memory: 1 << 30, Hosts: broken}})
	if _, web := table.Machine("web1"); web.Host != broken {
		t.Errorf("a VM without a disk is placed as %+v", web)
	}
	apply(&Command{Kind: CommandBack, Host: StorageOf(broken)})
	if _, db = table.Machine("db1"); db.Next != broken {
		t.Errorf("after the recovery: %+v", db)
	}
}
