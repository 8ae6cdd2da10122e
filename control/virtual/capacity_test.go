package virtual

import "testing"

// TestLeftCountsStandbyReservations checks that a VM uses capacity on both its host and its standby host.
func TestLeftCountsStandbyReservations(t *testing.T) {
	host := func(name string) Host { return Host{Home: Home{Name: name}, CPUs: 4, Memory: 4 << 30} }
	hosts := []Host{host("b"), host("a")}
	table, err := (&Table{}).Give(&Command{Kind: CommandCreate, Spec: &Spec{Name: "mpi", Count: 1, Kernel: "/vmlinuz", CPUs: 3, Memory: 1 << 30}})
	if err != nil {
		t.Fatal(err)
	}
	for _, h := range table.Place(hosts).Left(hosts) {
		if h.CPUs != 1 || h.Memory != 3<<30 {
			t.Errorf("%+v", h)
		}
	}
	if hosts[0].CPUs != 4 {
		t.Error("Left modified its argument")
	}
}
