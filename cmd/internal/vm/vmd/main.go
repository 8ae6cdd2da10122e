package vmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/cilium/ebpf/rlimit"
	"github.com/rs/zerolog"
	"github.com/spf13/cobra"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/host/cpuset"
	"rollcall/cmd/internal/host/service"
	"rollcall/cmd/internal/packaging/version"
	"rollcall/cmd/internal/vm/vmhost"
	"rollcall/view/publish"
)

// Main runs the command with the arguments of this process.
func Main() {
	service.SurviveClosedLog()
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
		Long: `Run the virtual machines (VMs) that the cluster has assigned to this host. rollcall-vmd gets its
assignments from the local rollcalld, and requires a [virtual] section in the configuration file.
VMs keep running if rollcall-vmd is stopped or restarted.

Exit codes: 0 success, 1 error.`,
		Example:       "  rollcall-vmd --config ./rollcall.toml",
		Version:       version.String(),
		Args:          cobra.NoArgs,
		SilenceUsage:  true,
		SilenceErrors: true,
		RunE:          func(c *cobra.Command, _ []string) error { return run(c.Context(), path, (*reconciler).run) },
	}
	var shutdown time.Duration
	end := &cobra.Command{
		Use:   "end",
		Short: "Shut down all virtual machines on this host",
		Long: `Shut down all virtual machines on this host, and power off those that do not finish in time. Their
disks are kept. Stop the rollcall-vmd service first. When the service is started again, it restarts
the VMs that are still assigned to this host.`,
		Example: "  systemctl stop rollcall-vmd && rollcall-vmd end",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if shutdown < 0 || shutdown > config.MaxShutdownTimeout {
				return fmt.Errorf("--shutdown: %v is out of range: give 0s to %v", shutdown, config.MaxShutdownTimeout)
			}
			return run(c.Context(), path, func(rec *reconciler, ctx context.Context) error {
				if c.Flags().Changed("shutdown") {
					rec.shutdownTimeout = shutdown
				}
				ctx, cancel := context.WithTimeout(ctx, rec.shutdownTimeout+time.Minute) // libvirt may never answer.
				defer cancel()
				return rec.stopAll(ctx)
			})
		},
	}
	end.Flags().DurationVar(&shutdown, "shutdown", 0,
		"wait up to this `DURATION` for the guests; 0 powers them off (default: shutdown_timeout in [virtual])")
	c.AddCommand(end)
	c.CompletionOptions.DisableDefaultCmd = true
	c.SetHelpCommand(&cobra.Command{Hidden: true})
	c.SetVersionTemplate("rollcall-vmd {{.Version}}\n")
	c.PersistentFlags().StringVar(&path, "config", config.DefaultPath, "configuration `FILE`, which must be the one that rollcalld uses")
	return c
}

// run builds a reconciler from the configuration file at path, locks the directory for VMs, and calls do.
func run(ctx context.Context, path string, do func(*reconciler, context.Context) error) error {
	cfg, err := config.Load(path, nil)
	if err != nil {
		return err
	}
	dir := cmp.Or(cfg.Virtual.Dir, config.VirtualDir)
	// A node that is no longer a VM host keeps running until its remaining VMs are gone.
	var exitErr error
	if !cfg.VirtualHost() {
		exitErr = errors.New(cfg.Node + " is not a VM host: add it to hosts in the [virtual] section of " + cfg.File + ", or stop this service")
		if !hasVMsLeft(cfg.StateDir, dir) {
			return exitErr
		}
	}
	heartbeat := vmhost.HeartbeatPath(cfg.Socket)
	lock := new(dirLock)
	defer lock.release()
	if err := lock.acquire(dir, heartbeat); err != nil {
		return err
	}
	log := zerolog.New(zerolog.ConsoleWriter{Out: os.Stderr, NoColor: true, TimeFormat: time.RFC3339}).With().Timestamp().Logger()
	service.CaptureStandardLog(log)
	inherited := cpuset.Affinity()
	if err := cpuset.Apply(cfg.CPUs, inherited); err != nil {
		log.Warn().Err(err).Msg("failed to apply the key cpus")
	}
	// Before Linux 5.11, the fences count towards the limit on locked memory, which root shares with rollcalld.
	if err := rlimit.RemoveMemlock(); err != nil {
		log.Warn().Err(err).Msg("failed to raise the limit on locked memory; the kernel may refuse the fences of VMs")
	}
	disks := sharedDisksOf(cfg, dir)
	driver := &qemuDriver{Config: cfg, log: log, disks: disks, vmCPUs: inherited}
	log.Info().Str("version", version.String()).Str("node", cfg.Node).Msg("rollcall-vmd started")
	rec := &reconciler{
		dir: dir, disks: disks, driver: driver, client: publish.NewClient(cfg.Socket), socket: cfg.ConsoleSocket(), log: log, exitErr: exitErr,
		lock: lock, node: cfg.Node, identity: &identityCache{node: cfg.Node, cluster: cfg.Cluster, keyFile: cfg.KeyFile},
	}
	rec.images, rec.heartbeatPath, driver.confirm = cfg.Virtual.Images, heartbeat, rec.confirmAssignment
	former, unlockFormer := lockFormerDirs(cfg.StateDir, dir, log)
	defer unlockFormer()
	rec.retention.period, rec.retention.former, rec.shutdownTimeout = cfg.Virtual.RetainDisks, former, cfg.Virtual.ShutdownTimeout
	if len(cfg.Virtual.Hosts) > 1 && cfg.Virtual.Driver == config.DriverQEMU {
		rec.port = newMigrationPort(newMigrationGate(rec.identity, rec.serveMigration, log), log)
	}
	return do(rec, ctx)
}
