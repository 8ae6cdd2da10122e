package vmd

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"rollcall/cmd/internal/vm/vmd/libvirt"
)

func TestUnavailableLibvirtIsHostFault(t *testing.T) {
	if err := fmt.Errorf("start VM mpi1: %w", libvirt.ErrUnavailable); !isHostFault(err) {
		t.Errorf("%q counts against the VM", err)
	}
}

func TestWaitForLockShowsTextOfQEMU(t *testing.T) {
	err := errors.New("qemu: Failed to lock byte 100\nNo locks available")
	if why := newVM(t.TempDir(), 7).reasonToWait(diskAssignment("image", ""), err); !strings.Contains(why, "byte 100 No locks available") {
		t.Errorf("the VM waits because %s", why)
	}
}
