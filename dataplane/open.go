package dataplane

import (
	"errors"
	"fmt"
	"os"

	"rollcall/dataplane/kernel"
	"rollcall/dataplane/plane"
	"rollcall/dataplane/socket"
)

// Open opens the plane that the options ask for. With attach auto that is the kernel plane, or, where the kernel
// refuses it, the socket plane, whose Description says why. It does not step down where the kernel holds a register of
// this cluster: that one has made promises, and its door would take the frames that the socket plane waits for. Where
// the options ask for the socket plane, and nobody else serves the interfaces, the kernel plane is detached.
// The registers move with the node in both directions (handover.go).
func Open(opt Options) (Plane, error) {
	opt, err := opt.WithDefaults()
	if err != nil {
		return nil, err
	}
	if opt.Attach == AttachSocket {
		gaveUp := ""
		switch {
		case !held(opt):
		case !opt.Claimed:
			return nil, fmt.Errorf("open socket plane: the kernel serves cluster %s already: run `rollcall detach` first", opt.Cluster)
		default:
			if err := leaveKernel(opt); err != nil {
				return nil, err
			}
			gaveUp = opt.Cluster
		}
		return openInstead(opt, gaveUp, nil)
	}
	k, refused := openKernel(opt)
	if refused == nil {
		return k, nil
	}
	if opt.Attach != AttachAuto || errors.Is(refused, plane.ErrServed) || held(opt) {
		return nil, refused
	}
	return openInstead(opt, "", refused)
}

// openInstead opens the socket plane where the kernel's was, or was wanted.
func openInstead(opt Options, gaveUp string, refused error) (Plane, error) {
	s, err := socket.Open(opt)
	if err != nil {
		return nil, errors.Join(err, refused)
	}
	s.InsteadOfKernel(gaveUp, refused)
	return s, nil
}

// held reports whether the kernel holds a register of the cluster.
func held(opt Options) bool {
	_, err := os.Stat(kernel.PinPath(opt.PinDir, opt.Cluster))
	return err == nil
}
