package vmd

import (
	"fmt"
	"testing"

	"rollcall/cmd/internal/vm/vmd/libvirt"
)

func TestUnavailableLibvirtIsHostFault(t *testing.T) {
	if err := fmt.Errorf("start VM mpi1: %w", libvirt.ErrUnavailable); !isHostFault(err) {
		t.Errorf("%q counts against the VM", err)
	}
}
