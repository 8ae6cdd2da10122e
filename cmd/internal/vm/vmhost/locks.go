package vmhost

import (
	"fmt"
	"os"
	"path/filepath"
)

// LocalLocksFile exists in the directory for VMs while the shared storage is known to keep this host's file locks apart
// from those of other hosts.
const LocalLocksFile = "local-locks"

// LocalLocksRemedy says how to make file locks work across hosts.
const LocalLocksRemedy = "enable global locks on every host (BeeGFS: tuneUseGlobalFileLocks; Lustre: flock; NFS: local_lock=none)"

// CheckLocks returns an error if rollcall-vmd has found that the locks on the shared storage at disks are local. dir is
// the directory for VMs.
func CheckLocks(dir, disks string) error {
	if _, err := os.Stat(filepath.Join(dir, LocalLocksFile)); err != nil {
		return nil
	}
	return fmt.Errorf("file locks in %s do not reach other hosts, so two hosts could write to the same VM disk", disks)
}
