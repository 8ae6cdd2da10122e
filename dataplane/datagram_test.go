package dataplane

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/vishvananda/netlink"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/dataplane/planetest"
	"rollcall/tests/must"
)

// datagramLink describes the two rails between the hosts of a test.
type datagramLink struct {
	attach, transport string
	isIPv6, isTun     bool
}

// datagramHost is a data plane that records the datagrams that it receives.
type datagramHost struct {
	planetest.Local
	plane.DatagramCarrier
	received [][]byte
}

// openDatagramHosts opens two data planes on links with the smallest MTU.
func openDatagramHosts(t *testing.T, link datagramLink) (a, b *datagramHost) {
	planetest.NeedBPF(t)
	_, hosts := planetest.NewSegment(t, 2)
	names := []string{"eth0", "eth1"}
	planetest.NewBridge(t, hosts, names[1])
	if link.isTun {
		names = []string{"tun0", "tun1"}
		planetest.ConnectTuns(t, hosts, names[0])
		planetest.ConnectTuns(t, hosts, names[1])
	}
	var opened []*datagramHost
	for i, host := range hosts {
		opt := planetest.Options(planetest.PinDir(t))
		opt.Attach, opt.Transport, opt.Rails, opt.Routed = link.attach, link.transport, nil, true
		for rail, name := range names {
			prefix := netip.MustParsePrefix(fmt.Sprintf("10.99.%d.%d/24", rail, i+1))
			if link.isIPv6 {
				prefix = netip.MustParsePrefix(fmt.Sprintf("fd99:%d::%d/64", rail, i+1))
			}
			setLink(t, host, name, func(l netlink.Link) error {
				return errors.Join(netlink.LinkSetMTU(l, 1280), planetest.AddAddress(name, prefix.String()), netlink.LinkSetUp(l))
			})
			opt.Rails = append(opt.Rails, plane.Rail{Interface: name, Address: prefix.Addr()})
		}
		h := &datagramHost{Local: planetest.Local{Host: host, T: t}}
		host.Do(t, func() (err error) { h.Plane, err = Open(opt); return err })
		t.Cleanup(func() { h.Close() })
		h.DatagramCarrier, opened = h.Plane.(plane.DatagramCarrier), append(opened, h)
	}
	return opened[0], opened[1]
}

// record makes the host record datagrams, and gives each the same result.
func (h *datagramHost) record(reply []byte, isNew bool) {
	h.received = nil
	h.HandleDatagrams(func(b []byte) ([]byte, bool) {
		h.received = append(h.received, slices.Clone(b))
		return reply, isNew
	})
}

// expect fails the test unless the host receives the given datagram on each of its two rails, and each ends a Wait.
func (h *datagramHost) expect(want []byte) {
	h.T.Helper()
	for end := plane.Now().Add(planetest.Patience); len(h.received) < 2; {
		_, err := h.Wait(end)
		if must.Do(h.T, err); plane.Now() >= end {
			h.T.Fatalf("timed out after %d of 2 datagrams", len(h.received))
		}
	}
	if !slices.EqualFunc(h.received, [][]byte{want, want}, bytes.Equal) {
		h.T.Errorf("received %x, want two copies of %x", h.received, want)
	}
}

func datagramOf(length int) []byte {
	return append(binary.BigEndian.AppendUint32(nil, plane.DatagramMagic), bytes.Repeat([]byte{0xa5}, length-4)...)
}

func TestDatagramsAndRepliesArriveOnEveryRail(t *testing.T) {
	var links []datagramLink
	for _, isIPv6 := range []bool{false, true} {
		for _, attach := range []string{plane.AttachSocket, plane.AttachTC, plane.AttachGeneric} {
			links = append(links, datagramLink{attach: attach, transport: plane.TransportUDP, isIPv6: isIPv6})
		}
		links = append(links, datagramLink{attach: plane.AttachTC, transport: plane.TransportUDP, isIPv6: isIPv6, isTun: true})
	}
	links = append(links, datagramLink{attach: plane.AttachTC, transport: plane.TransportEther},
		datagramLink{attach: plane.AttachSocket, transport: plane.TransportEther})
	for _, link := range links {
		t.Run(fmt.Sprintf("%+v", link), func(t *testing.T) {
			a, b := openDatagramHosts(t, link)
			// The first receiver has no rails, and the kernel has no route to the second.
			unroutable := []rules.Endpoint{{UDP: netip.MustParseAddrPort("10.98.0.1:7746")}, {UDP: netip.MustParseAddrPort("[fd98::1]:7746")}}
			for _, length := range []int{4, 288, plane.DatagramMax} {
				sent, reply := datagramOf(length), datagramOf(100)
				a.record(nil, true)
				b.record(reply, true)
				a.SendDatagrams([]plane.Datagram{{Bytes: sent}, {Bytes: sent, To: unroutable}, {Bytes: sent, To: planetest.Endpoints(b.Plane)}})
				b.expect(sent)
				a.expect(reply)
			}
			if failed := a.Plane.(plane.DatagramCounter).FailedDatagrams(); failed != 3 {
				t.Errorf("%d sends failed, want the 3 to the receiver without a route", failed)
			}
			if counted := planetest.Counted(b.Plane); len(counted) > 0 {
				t.Errorf("datagrams were counted as frames: %v", counted)
			}
		})
	}
}

func TestFloodOfDatagramsIsNotRead(t *testing.T) {
	for _, attach := range []string{plane.AttachSocket, plane.AttachTC} {
		t.Run(attach, func(t *testing.T) {
			a, b := openDatagramHosts(t, datagramLink{attach: attach, transport: plane.TransportUDP})
			to, began := planetest.Endpoints(b.Plane), time.Now()
			b.record(nil, false)
			for range 100 {
				a.SendDatagrams(slices.Repeat([]plane.Datagram{{Bytes: datagramOf(plane.DatagramMax), To: to}}, 50))
				_, err := b.Wait(plane.Now().Add(time.Millisecond))
				must.Do(t, err)
			}
			if most := 32 * (1 + int(time.Since(began)/(100*time.Millisecond))); len(b.received) == 0 || len(b.received) > most {
				t.Errorf("%d of 10,000 datagrams were handled, want 1 to %d", len(b.received), most)
			}
			regular := datagramOf(100)
			for end := time.Now().Add(planetest.Patience); !slices.ContainsFunc(b.received, func(d []byte) bool { return len(d) == len(regular) }); {
				a.SendDatagrams([]plane.Datagram{{Bytes: regular, To: to}})
				_, err := b.Wait(plane.Now().Add(50 * time.Millisecond))
				if must.Do(t, err); time.Now().After(end) {
					t.Fatal("no datagram arrives after the flood")
				}
			}
		})
	}
}
