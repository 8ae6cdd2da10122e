// Rollcalld is the Rollcall membership daemon, which runs on every node of a cluster. It loads the BPF programs that
// answer heartbeats, agrees with its peers on the view (the list of members), and publishes that view to local
// programs.
//
// Usage:
//
//	rollcalld [--config FILE] [--check] [flags]
//
// The BPF programs stay attached when the daemon exits, so a restart or a crash does not remove the node from the
// cluster. Use "rollcall leave" to leave the cluster, and "rollcall detach" to remove the programs.
//
// The exit code is 0 after SIGTERM or SIGINT, 2 if the configuration or the command line is invalid, and 1 after any
// other failure. As a systemd service, the daemon does not exit if it cannot start, but waits until the problem is
// fixed.
//
// The implementation is in package rollcall/cmd/internal/daemon. This package only chooses the parts that run in it.
package main

import (
	"runtime"

	"rollcall/cmd/internal/daemon"
	"rollcall/cmd/internal/health/diagnosis"
	"rollcall/cmd/internal/health/hostcheck"
	"rollcall/cmd/internal/vm/hosting"
)

// Locking during initialization keeps main on the main thread, as daemon.Main requires.
func init() { runtime.LockOSThread() }

func main() {
	hostcheck.BecomeWorker()
	daemon.Main(hosting.Part{}, diagnosis.Part{})
}
