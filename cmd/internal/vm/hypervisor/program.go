// Package hypervisor locates the QEMU executable.
package hypervisor

import (
	"errors"
	"fmt"
	"os/exec"
)

// programs lists the names of the QEMU executable. RHEL and its derivatives use the second.
var programs = []string{"qemu-system-x86_64", "/usr/libexec/qemu-kvm"}

// Program returns the path of QEMU on this host.
func Program() (string, error) {
	for _, name := range programs {
		if path, err := exec.LookPath(name); err == nil || errors.Is(err, exec.ErrDot) {
			return path, err
		}
	}
	return "", fmt.Errorf("found neither %s nor %s: install QEMU", programs[0], programs[1])
}
