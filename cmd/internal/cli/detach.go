package cli

import (
	"errors"

	"github.com/spf13/cobra"

	"rollcall/cmd/internal/cli/command"
	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/host/softirqd"
	"rollcall/dataplane/kernel"
	"rollcall/dataplane/socket"
)

func (a *app) detachCommand() *cobra.Command {
	var (
		pins pins
		all  bool
	)
	c := &cobra.Command{
		Use:   "detach --all | --cluster NAME",
		Short: "Remove Rollcall's BPF programs and state from the kernel",
		Long: `Remove the BPF programs, filters, multicast addresses and pins that stay in the kernel after the
daemon exits, and restore the priority of the ksoftirqd threads. With --all, also delete the state
of a daemon that ran with attach = "socket".

Stop the daemon first. The node then no longer answers heartbeats, so the cluster removes it.
Use this command to detach Rollcall's XDP programs, because ip link cannot.`,
		Example: "  rollcall detach --all\n  rollcall detach --cluster tofu --pin-dir /sys/fs/bpf/rollcall",
		Args:    command.Exactly(0),
		RunE: func(*cobra.Command, []string) error {
			if all == (pins.cluster != "") {
				return errors.New("specify what to detach: --all or --cluster NAME")
			}
			if pins.dir == "" {
				pins.dir = configuredPinDir()
			}
			if !all {
				if err := kernel.Detach(pins.dir, pins.cluster); err != nil {
					return err
				}
				a.Note("detached cluster %s", pins.cluster)
				return a.restoreKsoftirqd(pins.dir)
			}
			done, err := kernel.DetachAll(pins.dir)
			for _, cluster := range done {
				a.Note("detached cluster %s", cluster)
			}
			kept, failed := socket.Forget(config.Registers(a.Socket))
			if kept {
				a.Note("deleted the daemon's state in %s", config.Registers(a.Socket))
			}
			if err == nil && len(done) == 0 && !kept {
				a.Note("nothing is pinned under %s", pins.dir)
			}
			return errors.Join(err, failed, a.restoreKsoftirqd(pins.dir))
		},
	}
	pins.flags(c)
	c.Flags().BoolVar(&all, "all", false, "detach every cluster that is pinned in the pin directory")
	return c
}

// restoreKsoftirqd restores the original priority of the ksoftirqd threads, unless a cluster is still attached.
func (a *app) restoreKsoftirqd(pinDir string) error {
	if left, err := kernel.Clusters(pinDir); err == nil && len(left) > 0 {
		return nil
	}
	restored, err := softirqd.Restore(softirqd.Record)
	if restored {
		a.Note("restored the priority of ksoftirqd")
	}
	return err
}
