package virtual

import (
	"net/netip"
	"slices"
	"strings"
	"testing"
)

// TestAddressOfIsStable pins the mapping from IDs to addresses, because existing VMs must keep their addresses across
// upgrades.
func TestAddressOfIsStable(t *testing.T) {
	network := netip.MustParsePrefix("10.78.0.0/29")
	for id, want := range map[uint64]string{1: "10.78.0.1", 6: "10.78.0.6", 7: "10.78.0.1", 1<<64 - 1: "10.78.0.3"} {
		if at := AddressOf(id, network); at.String() != want {
			t.Errorf("VM %d has address %v, want %s", id, at, want)
		}
	}
}

// TestAddressOfWithoutNetwork checks that AddressOf also works on a node whose configuration has no VM network.
func TestAddressOfWithoutNetwork(t *testing.T) {
	if at := AddressOf(1, netip.Prefix{}); at.IsValid() {
		t.Error(at)
	}
}

// applyCount creates or resizes a cluster to count VMs, and returns the new table and the last two bytes of each VM's
// address.
func applyCount(t *Table, n *Network, name string, count int, taken ...netip.Addr) (*Table, []string, error) {
	next, err := t.Give(&Command{
		Kind: CommandApply, Spec: &Spec{Name: name, Count: count, Kernel: "/vmlinuz", CPUs: 1, Memory: 1 << 30}, Network: *n, Taken: taken,
	})
	if err != nil {
		return t, nil, err
	}
	var at []string
	for _, m := range next.Cluster(name).Machines {
		at = append(at, strings.TrimPrefix(AddressOf(m.ID, n.Addresses).String(), "10.78."))
	}
	return next, at, nil
}

// TestNewVMsGetFreeAddresses checks that allocation skips reserved and used addresses, and fails when none is left.
func TestNewVMsGetFreeAddresses(t *testing.T) {
	at := netip.MustParseAddr
	n := &Network{Addresses: netip.MustParsePrefix("10.78.0.0/28"), Reserved: []Span{
		{at("10.78.0.1"), at("10.78.0.1")}, {at("10.78.0.4"), at("10.78.0.6")}, SpanOf(netip.MustParsePrefix("10.78.0.12/30")),
	}}
	table := &Table{}
	expect := func(name string, count int, want ...string) {
		t.Helper()
		next, got, err := applyCount(table, n, name, count, at("10.78.0.8"))
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("%s has addresses %v, %v; want %v", name, got, err, want)
		}
		table = next
	}
	expect("keep", 2, "0.2", "0.3")
	for _, next := range []string{"0.7", "0.9", "0.10", "0.11", "0.7", "0.9"} { // The allocation wraps around.
		expect("ci", 1, next)
		var err error
		if table, err = table.Give(&Command{Kind: CommandDelete, Names: "ci"}); err != nil {
			t.Fatal(err)
		}
	}
	expect("keep", 6, "0.2", "0.3", "0.10", "0.11", "0.7", "0.9")
	if next, _, err := applyCount(table, n, "one", 1, at("10.78.0.8")); err == nil ||
		!strings.Contains(err.Error(), "no free address in 10.78.0.0/28") || next != table {
		t.Errorf("with no free address: %v", err)
	}
	if _, err := Parse(table.Encode()); err != nil {
		t.Errorf("a table with skipped IDs does not parse: %v", err)
	}
}

// TestLargeReservedSpansAreSkipped checks reserved spans at the start and at the end of the network.
func TestLargeReservedSpansAreSkipped(t *testing.T) {
	n := &Network{Addresses: netip.MustParsePrefix("10.78.0.0/16"), Reserved: []Span{SpanOf(netip.MustParsePrefix("10.78.0.0/17"))}}
	if _, got, err := applyCount(&Table{}, n, "mpi", 2); err != nil || !slices.Equal(got, []string{"128.0", "128.1"}) {
		t.Errorf("the VMs have addresses %v, %v", got, err)
	}
	n.Reserved = []Span{SpanOf(netip.MustParsePrefix("10.78.128.0/17"))}
	if _, got, err := applyCount(&Table{Made: 1<<15 - 2}, n, "mpi", 2); err != nil || !slices.Equal(got, []string{"127.255", "0.1"}) {
		t.Errorf("the VMs have addresses %v, %v", got, err)
	}
}
