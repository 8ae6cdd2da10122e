package kernel

import (
	"errors"
	"fmt"
	"slices"

	"github.com/cilium/ebpf"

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

// allowedModes returns the modes in which a rail may be attached, the preferred one first. TC replaces XDP, with a
// warning, if XDP would lose frames.
func (k *Plane) allowedModes(r *railState) ([]attachMode, error) {
	modes, err := attachModesFor(&r.Link, &k.opt)
	if err != nil {
		return nil, err
	}
	var unfit error
	if !slices.Contains(modes, modeTC) {
		if unfit = r.Link.CheckXDP(); unfit != nil {
			modes = []attachMode{modeTC}
		}
	}
	k.report.Warn(fmt.Sprint("XDP on rail ", r.number), unfit)
	if r.kept != modeNone && r.Link.Layer().Ethernet {
		modes = append(modes, r.kept)
	}
	return modes, nil
}

// tcEntryProgram returns the TC entry program for a rail's device.
func (k *Plane) tcEntryProgram(r *railState) *ebpf.Program {
	if r.Link.Layer().Ethernet {
		return k.programs.TCEntry
	}
	return k.programs.TCIPEntry
}
