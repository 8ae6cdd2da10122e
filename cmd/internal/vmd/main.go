// Rollcall-vmd runs the virtual machines of a host. It asks the host's rollcalld what should run, compares that with
// what does, and acts. It is a process of its own, because a machine must not inherit the daemon's real-time priority,
// locked memory or sandbox.
//
// Machines go on while it is restarted, and while the daemon is.
package vmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"strconv"
	"syscall"
	"time"

	"github.com/rs/zerolog"
	"github.com/spf13/cobra"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/garbage"
	"rollcall/cmd/internal/version"
	"rollcall/cmd/internal/vmd/qemu"
	"rollcall/view/publish"
)

// Main runs the command with the arguments of this process.
func Main() {
	garbage.CollectWhenGrown()
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	defer stop()
	if err := command().ExecuteContext(ctx); err != nil {
		fmt.Fprintf(os.Stderr, "rollcall-vmd: %v\n", err)
		os.Exit(1)
	}
}

func command() *cobra.Command {
	path := ""
	c := &cobra.Command{
		Use:   "rollcall-vmd",
		Short: "Run the virtual machines of this host",
		Long: `Run the virtual machines that this host's rollcalld says it should run. It needs the section
[virtual] in the configuration. Stopping it ends no machine.`,
		Version:       version.String(),
		Args:          cobra.NoArgs,
		SilenceUsage:  true,
		SilenceErrors: true,
		RunE:          func(c *cobra.Command, _ []string) error { return run(c.Context(), path, (*reconciler).run) },
	}
	c.AddCommand(&cobra.Command{
		Use:   "end",
		Short: "End all virtual machines of this host",
		Long: `End all virtual machines of this host. Their disks are kept. Stop the service first. If the host
still has a lease when the service is started again, the service restarts the machines.`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error { return run(c.Context(), path, (*reconciler).stopAll) },
	})
	c.CompletionOptions.DisableDefaultCmd = true
	c.SetHelpCommand(&cobra.Command{Hidden: true})
	c.SetVersionTemplate("rollcall-vmd {{.Version}}\n")
	c.PersistentFlags().StringVar(&path, "config", config.DefaultPath, "configuration `file`, the same as rollcalld's")
	return c
}

func run(ctx context.Context, path string, do func(*reconciler, context.Context) error) error {
	cfg, err := config.Load(path, nil)
	if err != nil {
		return err
	}
	dir := cmp.Or(cfg.Virtual.Dir, config.VirtualDir)
	var last error // once no machine is left, on a host that is to have none
	if !cfg.VirtualHost() {
		last = errors.New(cfg.Node + " runs no virtual machines: name it in hosts of [virtual] in " + cfg.File + ", or stop this service")
		if left, err := listVMDirs(dir); err != nil || len(left) == 0 {
			return last
		}
	}
	held, err := lockDir(dir)
	if err != nil {
		return err
	}
	defer held.Close()
	log := zerolog.New(zerolog.ConsoleWriter{Out: os.Stderr, NoColor: true, TimeFormat: time.RFC3339}).With().Timestamp().Logger()
	driver := &qemuDriver{Config: cfg, log: log, accelerators: map[string]qemu.Accelerator{}}
	log.Info().Str("version", version.String()).Str("node", cfg.Node).Msg("rollcall-vmd looks after machines")
	rec := &reconciler{
		dir: dir, disks: sharedDisksOf(cfg), driver: driver, client: publish.NewClient(cfg.Socket), socket: cfg.ConsoleSocket(), log: log, exitErr: last,
		node: cfg.Node, cluster: cfg.Cluster, keyFile: cfg.KeyFile,
	}
	rec.retention.period = cfg.Virtual.RetainDisks
	if len(cfg.Virtual.Hosts) > 1 && cfg.Virtual.Driver == config.DriverQEMU {
		rec.listenAddr = ":" + strconv.Itoa(cfg.Virtual.Port)
	}
	return do(rec, ctx)
}
