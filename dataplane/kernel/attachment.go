package kernel

import (
	"errors"
	"fmt"
	"path/filepath"

	"github.com/cilium/ebpf"

	"rollcall/dataplane/plane"
)

// progTCIPDoor is the entry program for devices without an Ethernet header. See bpf/link.h.
const progTCIPDoor = "rc_tc_ip_door"

// ErrNoEthernet means that the options ask for XDP or raw Ethernet frames on a device without Ethernet headers.
var ErrNoEthernet = errors.New("no Ethernet headers")

// attachmentsFor returns the ways to attach to a device that the options allow, the preferred one first.
func attachmentsFor(l *plane.Link, opt *plane.Options) ([]attachment, error) {
	ways := map[string][]attachment{
		plane.AttachAuto:    {attachedNative, attachedTC},
		plane.AttachNative:  {attachedNative},
		plane.AttachTC:      {attachedTC},
		plane.AttachGeneric: {attachedGeneric},
	}[opt.Attach]
	switch {
	case ways == nil:
		return nil, fmt.Errorf("attach %q: give auto, native, tc, generic or socket", opt.Attach)
	case l.Layer().Ethernet:
		return ways, nil
	case opt.Transport != plane.TransportUDP:
		return nil, fmt.Errorf("interface %s (%s) has %w, which transport %q needs: choose transport %q",
			l.Name, l.Header, ErrNoEthernet, opt.Transport, plane.TransportUDP)
	case opt.Attach != plane.AttachAuto && opt.Attach != plane.AttachTC:
		return nil, fmt.Errorf("interface %s (%s) has %w, which attach %q needs: choose attach %q",
			l.Name, l.Header, ErrNoEthernet, opt.Attach, plane.AttachAuto)
	}
	return []attachment{attachedTC}, nil
}

// tcDoor returns the name of the TC entry program for the rail's device.
func (r *ownRail) tcDoor() string {
	if r.Link.Layer().Ethernet {
		return progTCDoor
	}
	return progTCIPDoor
}

// mayHaveEthernetDoor reports whether the rail's device has no Ethernet headers but may have the entry program for
// Ethernet, which finds no frames there. Release 79ca8ad attaches that program to any device, and a bond can change
// its type.
func (r *ownRail) mayHaveEthernetDoor(dir string) bool {
	if r.Link.Layer().Ethernet {
		return false
	}
	filter, err := ebpf.LoadPinnedProgram(filepath.Join(dir, pinOf(pinTCDoor, r.number)), nil)
	if err != nil {
		return true // Looking up a link's program needs CAP_SYS_ADMIN, but replacing that program loses no frame.
	}
	defer filter.Close()
	info, err := filter.Info()
	return err != nil || info.Name != progTCIPDoor
}
