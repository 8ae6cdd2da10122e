package schedule

import (
	"fmt"
	"os"
	"strconv"
	"syscall"
)

// BecomeOrdinary makes a child of the daemon drop the daemon's priority and OOM protection, and keeps its own children
// from inheriting the descriptors with which the daemon was started. The daemon cannot start a child with normal
// priority, because it is blocked until the child has had the CPU.
func BecomeOrdinary() error {
	_ = Nice(0).ApplyToProcess()                                 // This fails only if the daemon's priority is even lower.
	_ = os.WriteFile("/proc/self/oom_score_adj", []byte("0"), 0) // The child is useful even if this fails.
	if err := closeOnExec(); err != nil {
		return fmt.Errorf("close the daemon's file descriptors: %w", err)
	}
	return nil
}

// closeOnExec marks all descriptors except the standard ones as close-on-exec. It reads /proc, because close_range can
// do that only since Linux 5.11.
func closeOnExec() error {
	open, err := os.ReadDir("/proc/self/fd")
	for _, entry := range open {
		if fd, _ := strconv.Atoi(entry.Name()); fd > syscall.Stderr {
			syscall.CloseOnExec(fd)
		}
	}
	return err
}
