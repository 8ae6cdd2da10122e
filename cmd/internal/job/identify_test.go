package job

import (
	"encoding/json"
	"net"
	"net/http"
	"path/filepath"
	"testing"

	"rollcall/view/publish"
)

// TestMembersAreFoundByTheirRailAddresses uses a daemon that lists the addresses as rollcalld does: an IP address with
// its port, or a MAC address.
func TestMembersAreFoundByTheirRailAddresses(t *testing.T) {
	socket := filepath.Join(t.TempDir(), "s")
	listener, err := net.Listen("unix", socket)
	check(t, err)
	daemon := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(publish.GroupDocument{Members: []publish.GroupEntry{
			{Name: "n1", Addresses: []string{"192.0.2.1:7746", "[2001:db8::1]:7746"}},
			{Name: "n2", Addresses: []string{"02:00:00:00:00:02", "192.0.2.2:7746"}},
		}})
	})}
	go func() { _ = daemon.Serve(listener) }()
	defer daemon.Close()

	known := (&cluster{client: publish.NewClient(socket)}).groupAddresses(t.Context())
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
