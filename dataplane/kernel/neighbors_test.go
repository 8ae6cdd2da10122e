package kernel

import (
	"errors"
	"net/netip"
	"testing"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"rollcall/dataplane/plane"
	"rollcall/dataplane/planetest"
)

// inNetworkWith calls f in a namespace whose only device has the given number of neighbors in each address family.
// Neighbor i has the addresses that neighborNumber returns.
func inNetworkWith(t testing.TB, count int, f func(link int) error) {
	planetest.NewNamespace(t).Do(t, func() error {
		if err := planetest.AddVeth("v0"); err != nil {
			return err
		}
		l, err := netlink.LinkByName("v0")
		for i := 0; i < count && err == nil; i++ {
			addresses, mac := neighborNumber(i)
			for _, a := range addresses {
				entry := netlink.Neigh{LinkIndex: l.Attrs().Index, IP: a.AsSlice(), HardwareAddr: mac[:], State: netlink.NUD_PERMANENT}
				err = errors.Join(err, netlink.NeighAdd(&entry))
			}
		}
		if err != nil {
			return err
		}
		return f(l.Attrs().Index)
	})
}

func neighborNumber(i int) ([2]netip.Addr, [6]byte) {
	high, low := byte(i>>8), byte(i)
	v4, v6 := netip.AddrFrom4([4]byte{198, 18, high, low}), netip.AddrFrom16([16]byte{0: 0xfd, 14: high, 15: low})
	return [2]netip.Addr{v4, v6}, [6]byte{2, 4: high, 5: low}
}

func TestReadNeighborsAsksForSingleEntries(t *testing.T) {
	inNetworkWith(t, 3, func(link int) error {
		present, mac := neighborNumber(2)
		absent, _ := neighborNumber(3)
		for family := range present {
			entries, err := neighbor{link, present[family]}.get(nil)
			if !errors.Is(err, unix.EOPNOTSUPP) && (err != nil || len(entries) != 1) {
				t.Errorf("asking for %v returned %v, %v", present[family], entries, err)
			}
			paths := []*peerPath{{out: plane.Link{Index: link}, hop: absent[family]}, {out: plane.Link{Index: link}, hop: present[family]}}
			if err := new(peers).readNeighbors(paths); err != nil || paths[0].mac != [6]byte{} || paths[1].mac != mac {
				t.Errorf("got the addresses %x and %x, %v; want none and %x", paths[0].mac, paths[1].mac, err, mac)
			}
		}
		// The kernel refuses the request for a device that does not exist, so the whole table is read.
		paths := []*peerPath{{out: plane.Link{Index: link + 99}, hop: present[0]}, {out: plane.Link{Index: link}, hop: present[1]}}
		if err := new(peers).readNeighbors(paths); err != nil || paths[1].mac != mac {
			t.Errorf("after a refusal, got the address %x, %v; want %x", paths[1].mac, err, mac)
		}
		return nil
	})
}

// BenchmarkReadNeighbors compares the request for one of 4,000 neighbors with a list of all.
func BenchmarkReadNeighbors(b *testing.B) {
	addresses, _ := neighborNumber(7)
	for name, read := range map[string]func(link int) ([]netlink.Neigh, error){
		"one": func(link int) ([]netlink.Neigh, error) { return neighbor{link, addresses[0]}.get(nil) },
		"all": func(int) ([]netlink.Neigh, error) { return netlink.NeighList(0, netlink.FAMILY_ALL) },
	} {
		b.Run(name, func(b *testing.B) {
			inNetworkWith(b, 2000, func(link int) (err error) {
				for b.Loop() && err == nil {
					_, err = read(link)
				}
				return err
			})
		})
	}
}
