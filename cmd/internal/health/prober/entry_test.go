package prober

import (
	"net"
	"testing"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// answerWith returns the kernel's answer for an entry with a hardware address of any length.
func answerWith(address net.HardwareAddr) []byte {
	answer := nl.NewNetlinkRequest(unix.RTM_NEWNEIGH, 0)
	answer.AddData(&netlink.Ndmsg{Family: unix.AF_INET, State: unix.NUD_DELAY})
	answer.AddData(nl.NewRtAttr(netlink.NDA_PROTOCOL, []byte{1}))
	answer.AddData(nl.NewRtAttr(unix.NDA_LLADDR, address))
	return answer.Serialize()
}

func TestEntryHoldsOnlyEthernetAddress(t *testing.T) {
	const infiniBandLength = 20
	address := make(net.HardwareAddr, infiniBandLength)
	address[0] = 2
	for length, want := range map[int][6]byte{6: {2}, infiniBandLength: {}} {
		if got := parseEntry(answerWith(address[:length])); got != (entry{unix.NUD_DELAY, want}) {
			t.Errorf("an address of %d bytes gives %+v", length, got)
		}
	}
}

func FuzzParseEntry(f *testing.F) {
	f.Add(answerWith(net.HardwareAddr{2, 0, 0, 0, 0, 1}))
	f.Fuzz(func(t *testing.T, answer []byte) {
		if e := parseEntry(answer); e != (entry{}) && nl.NativeEndian().Uint16(answer[4:]) != unix.RTM_NEWNEIGH {
			t.Errorf("another message gives the entry %+v", e)
		}
	})
}
