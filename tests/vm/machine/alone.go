package machine

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
)

// Alone is a VM that has a network to itself and keeps virtual time (see Options.VirtualTime).
type Alone struct {
	*Machine
	network *Network
	dir     string // dir holds the VM's initramfs and console output.
}

// BootAlone starts a VM with the given files. It does not wait until the VM is up.
func (k *Kernel) BootAlone(ctx context.Context, files Files) (*Alone, error) {
	dir, err := os.MkdirTemp("", "rc-vm")
	if err != nil {
		return nil, err
	}
	a := &Alone{dir: dir}
	o := Options{Number: 1, Kernel: k, Initramfs: dir + "/initramfs", Log: dir + "/console", Megabytes: 1536, VirtualTime: true}
	if err = k.Initramfs(ctx, o.Initramfs, files); err == nil {
		a.network, err = NewNetwork(filepath.Base(dir))
	}
	if err == nil {
		a.Machine, err = a.network.Start(o)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("boot Linux %s: %w", k.Release, err), a.Close())
	}
	return a, nil
}

// Console returns what the VM has written to its console.
func (a *Alone) Console() string {
	text, _ := os.ReadFile(a.dir + "/console")
	return string(text)
}

// Close kills the VM and removes its files.
func (a *Alone) Close() (err error) {
	if a.network != nil {
		err = a.network.Close()
	}
	return errors.Join(err, os.RemoveAll(a.dir))
}
