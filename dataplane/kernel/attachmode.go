package kernel

import (
	"errors"
	"fmt"

	"rollcall/dataplane/plane"
)

// progTCIPEntry is the entry program for devices without an Ethernet header. See bpf/packet/link.h.
const progTCIPEntry = "rc_tc_ip_door"

// ErrNoEthernet means that the options ask for XDP or raw Ethernet frames on a device without Ethernet headers.
var ErrNoEthernet = errors.New("no Ethernet headers")

// attachModesFor returns the attach modes that the options allow for a device, the preferred one first.
func attachModesFor(l *plane.Link, opt *plane.Options) ([]attachMode, error) {
	modes := map[string][]attachMode{
		plane.AttachAuto:    {modeNative, modeTC},
		plane.AttachNative:  {modeNative},
		plane.AttachTC:      {modeTC},
		plane.AttachGeneric: {modeGeneric},
	}[opt.Attach]
	switch {
	case modes == nil:
		return nil, fmt.Errorf("attach %q: must be auto, native, tc, generic or socket", opt.Attach)
	case l.Layer().Ethernet:
		return modes, nil
	case opt.Transport != plane.TransportUDP:
		return nil, fmt.Errorf("interface %s (%s) has %w, which transport %q needs: choose transport %q",
			l.Name, l.Header, ErrNoEthernet, opt.Transport, plane.TransportUDP)
	case opt.Attach != plane.AttachAuto && opt.Attach != plane.AttachTC:
		return nil, fmt.Errorf("interface %s (%s) has %w, which attach %q needs: choose attach %q",
			l.Name, l.Header, ErrNoEthernet, opt.Attach, plane.AttachAuto)
	}
	return []attachMode{modeTC}, nil
}

// tcEntryProgram returns the name of the TC entry program for the rail's device.
func (r *railState) tcEntryProgram() string {
	if r.Link.Layer().Ethernet {
		return progTCEntry
	}
	return progTCIPEntry
}
