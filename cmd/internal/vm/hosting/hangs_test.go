package hosting

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"rollcall/cmd/internal/vm/vmhost"
	"rollcall/control/protocol"
	"rollcall/control/virtual"
	"rollcall/tests/must"
)

// TestHungVMDLosesItsWaitingVMs checks that a hang is reported first, and that the VMs are given away after a minute.
func TestHungVMDLosesItsWaitingVMs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, hung, orders := newTestHosting(t), time.Now(), make(chan *virtual.Command, 1)
		s.readSilence = func() time.Duration { return time.Since(hung) }
		s.client.waiting = map[uint64]chan<- string{}
		s.client.offer = func(in protocol.HostInput) error {
			select {
			case orders <- in.Virtual.Command:
			default:
			}
			return context.Canceled
		}
		go s.RunHostChecks(t.Context())
		if time.Sleep(vmhost.HungAfter - time.Second); s.VMDProblem() != "" {
			t.Errorf("a short silence is reported: %s", s.VMDProblem())
		}
		time.Sleep(2 * time.Second)
		problems := strings.Join(s.Problems(), "; ")
		if s.VMDProblem() == "" || !strings.Contains(problems, "mpi1: rollcall-vmd on cn001 does not respond") {
			t.Errorf("the problems of the VMs are %q, and that of the host is %q", problems, s.VMDProblem())
		}
		o := <-orders
		took := time.Since(hung)
		if o.Kind != virtual.CommandAway || o.Names != "mpi1" || took < vmdAbsentLimit || took > vmdAbsentLimit+2*hostCheckInterval {
			t.Errorf("after %v, the host submits %+v", took, o)
		}
	})
}

// TestHungImageDirectoryFailsCommandsInTime blocks the opening of an image with a lease.
func TestHungImageDirectoryFailsCommandsInTime(t *testing.T) {
	images := t.TempDir()
	spec := &virtual.Spec{Name: "db", Image: filepath.Join(images, "image")}
	must.Do(t, os.WriteFile(spec.Image, nil, 0o644))
	must.Do(t, os.Chmod(spec.Image, 0o644))
	holder, err := os.Open(spec.Image)
	must.Do(t, err)
	defer holder.Close()
	if _, err := unix.FcntlInt(holder.Fd(), unix.F_SETLEASE, unix.F_WRLCK); err != nil {
		t.Skipf("the file system offers no leases: %v", err)
	}
	var commands sync.WaitGroup
	for range 3 * cap(imageChecks) {
		commands.Go(func() {
			if err := checkBootFilesInTime(images, true, spec); err == nil || !strings.Contains(err.Error(), "did not answer") {
				t.Errorf("the check gives %v", err)
			}
		})
	}
	commands.Wait()
}
