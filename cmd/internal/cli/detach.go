package cli

import (
	"errors"

	"github.com/spf13/cobra"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/schedule/softirqd"
	"rollcall/dataplane"
)

func (a *app) detachCommand() *cobra.Command {
	var (
		pins pins
		all  bool
	)
	c := &cobra.Command{
		Use:   "detach --all | --cluster NAME",
		Short: "Remove what daemons left in the kernel",
		Long: `Remove the programs, filters, multicast addresses and pins that outlive a daemon, and give the
kernel's threads the priority that they had. With --all, also what a daemon keeps that answers
frames itself. The node answers no frame from then on, and the others remove it. Stop the daemon
first. Only this takes our XDP programs off: ip link cannot.`,
		Example: "  rollcall detach --all\n  rollcall detach --cluster tofu --pin-dir /sys/fs/bpf/rollcall",
		Args:    exactly(0),
		RunE: func(*cobra.Command, []string) error {
			if all == (pins.cluster != "") {
				return errors.New("say what to detach: --all, or --cluster and its name")
			}
			if pins.dir == "" {
				pins.dir = configuredPinDir()
			}
			if !all {
				if err := dataplane.Detach(pins.dir, pins.cluster); err != nil {
					return err
				}
				a.note("detached cluster %s", pins.cluster)
				return a.restore(pins.dir)
			}
			done, err := dataplane.DetachAll(pins.dir)
			for _, cluster := range done {
				a.note("detached cluster %s", cluster)
			}
			kept, failed := dataplane.Forget(config.Registers(a.socket))
			if kept {
				a.note("forgot what the daemon kept in %s", config.Registers(a.socket))
			}
			if err == nil && len(done) == 0 && !kept {
				a.note("nothing is pinned under %s", pins.dir)
			}
			return errors.Join(err, failed, a.restore(pins.dir))
		},
	}
	pins.flags(c)
	c.Flags().BoolVar(&all, "all", false, "detach every cluster that is pinned under pin_dir")
	return c
}

// restore gives the kernel's threads back what they had before a daemon raised them, once no cluster needs it.
func (a *app) restore(pinDir string) error {
	if left, err := dataplane.Clusters(pinDir); err == nil && len(left) > 0 {
		return nil
	}
	restored, err := softirqd.Restore(softirqd.Record)
	if restored {
		a.note("ksoftirqd has the priority that it had")
	}
	return err
}
