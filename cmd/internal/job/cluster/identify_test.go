package cluster

import (
	"encoding/json"
	"net"
	"net/http"
	"path/filepath"
	"testing"

	"rollcall/cmd/internal/host/names"
	"rollcall/tests/must"
	"rollcall/view/publish"
)

// TestMembersAreFoundByTheirRailAddresses uses a daemon that lists the addresses as rollcalld does: an IP address with
// its port, or a MAC address.
func TestMembersAreFoundByTheirRailAddresses(t *testing.T) {
	socket := filepath.Join(t.TempDir(), "s")
	listener, err := net.Listen("unix", socket)
	must.Do(t, err)
	daemon := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(publish.GroupDocument{Members: []publish.GroupEntry{
			{Name: "n1", Addresses: []string{"192.0.2.1:7746", "[2001:db8::1]:7746"}},
			{Name: "n2", Addresses: []string{"02:00:00:00:00:02", "192.0.2.2:7746"}},
		}})
	})}
	go func() { _ = daemon.Serve(listener) }()
	defer daemon.Close()

	known := (&Cluster{client: publish.NewClient(socket)}).groupAddresses(t.Context())
	want := map[string]string{"192.0.2.1": "n1", "2001:db8::1": "n1", "192.0.2.2": "n2"}
	if len(known) != len(want) {
		t.Errorf("got %v, want %v", known, want)
	}
	for address, name := range known {
		if want[address.String()] != name {
			t.Errorf("%v belongs to %s, want %v", address, name, want)
		}
	}
}

func TestNameOfInterfaceFindsItsHost(t *testing.T) {
	c := &Cluster{members: names.Hosts{}}
	c.members.Add("n01")
	for host, want := range map[string]string{"n01-ib0": "n01", "N01-IB.example.org": "n01", "n01-vm": "", "n02-ib0": ""} {
		if got := c.findByName(host); got != want {
			t.Errorf("%s: got %q, want %q", host, got, want)
		}
	}
}
