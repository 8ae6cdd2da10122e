package config

import (
	"fmt"

	"rollcall/cmd/internal/host/disk"
)

// StateDirRemedy says what to do if CheckStateDir finds that a founder's state_dir is in memory.
const StateDirRemedy = "founders that forget their records can start a second cluster, so move state_dir to a disk or choose another founder"

// CheckStateDir returns the result of disk.CheckPersistent for state_dir if this node is a founder, and otherwise nil.
func (c *Config) CheckStateDir() error {
	if !c.Founder() {
		return nil
	}
	if err := disk.CheckPersistent(c.StateDir); err != nil {
		return fmt.Errorf("this founder's state_dir %s: %w", c.StateDir, err)
	}
	return nil
}
