package dataplane

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"

	"rollcall/dataplane/kernel"
	"rollcall/dataplane/plane"
	"rollcall/dataplane/socket"
)

// Open opens the data plane that the options select.
//
// With AttachAuto, Open tries the kernel data plane first. If that fails, it falls back to the socket data plane, whose
// Description gives the reason. It does not fall back if the kernel holds a register of this cluster, because that
// register has made promises, and its entry program would consume the frames that the socket data plane waits for.
//
// A kernel that rejects only the leader's program is an exception, because the first daemon finds that out after it has
// pinned its register. If opt.Claimed is set, the next Open moves that register to the socket data plane, unless that
// would stop VMs.
//
// With AttachSocket, Open detaches a pinned kernel data plane, provided that opt.Claimed is set. The registers move
// with the node in both directions (see handover.go).
func Open(opt plane.Options) (plane.Plane, error) {
	opt, err := opt.WithDefaults()
	if err != nil {
		return nil, err
	}
	if opt.Attach == plane.AttachSocket {
		detached := ""
		switch {
		case !isPinned(opt):
		case !opt.Claimed:
			return nil, fmt.Errorf("cannot open the socket data plane: the kernel is already serving cluster %s: "+
				"run `rollcall detach --cluster %[1]s` first", opt.Cluster)
		default:
			if err := leaveKernel(opt); err != nil {
				return nil, err
			}
			detached = opt.Cluster
		}
		return openSocketFallback(opt, detached, nil)
	}
	k, refused := openKernel(opt)
	if refused == nil {
		return k, nil
	}
	return fallBack(opt, refused)
}

// fallBack opens the socket data plane after the kernel data plane has failed with the given error, if that is allowed.
func fallBack(opt plane.Options, refused error) (plane.Plane, error) {
	switch {
	case opt.Attach != plane.AttachAuto || errors.Is(refused, plane.ErrServed):
		return nil, refused
	case !isPinned(opt):
		return openSocketFallback(opt, "", refused)
	case !opt.Claimed || opt.RunsVMs || !errors.Is(refused, kernel.ErrCannotLead) || errors.Is(refused, unix.ENOMEM):
		return nil, refused
	}
	if err := leaveKernel(opt); err != nil {
		return nil, errors.Join(err, refused)
	}
	return openSocketFallback(opt, opt.Cluster, refused)
}

// openSocketFallback opens the socket data plane, and records which cluster was detached or why the kernel data plane
// failed.
func openSocketFallback(opt plane.Options, detached string, refused error) (plane.Plane, error) {
	s, err := socket.Open(opt)
	if err != nil {
		return nil, errors.Join(err, refused)
	}
	s.InsteadOfKernel(detached, refused)
	return s, nil
}

// isPinned reports whether the kernel holds a pinned register of the cluster.
func isPinned(opt plane.Options) bool {
	_, err := os.Stat(kernel.PinPath(opt.PinDir, opt.Cluster))
	return err == nil
}
