package vc

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/spf13/cobra"

	"rollcall/cmd/internal/cli/command"
	"rollcall/cmd/internal/config"
	"rollcall/view/hostlist"
	"rollcall/view/publish"
)

// defaultMemory is the memory of a VM unless the user sets it.
const defaultMemory = "1G"

func (a *app) vcCreateCommand() *cobra.Command {
	var spec publish.VirtualSpec
	var memory, disk, wait string
	var sshKeyFiles []string
	c := &cobra.Command{
		Use:   "create NAME",
		Short: "Create a virtual cluster",
		Long: `Create a virtual cluster and start its VMs. File names refer to the hosts' image directory (images
in [virtual]). Nothing is created if the hosts lack capacity, if another virtual cluster has the
same name, or if no host has the files. A VM host checks only its own files.

Only --ssh-key names a file on this node. It may be a .pub or an authorized_keys file, with up to
8 KiB of keys. cloud-init installs them when it first boots a disk, besides any in the user data.`,
		Example: `  rollcall vc create mpi --count 8 --image debian.qcow2 --disk 20G --ssh-key ~/.ssh/id_ed25519.pub
  rollcall vc create diskless --count 8 --kernel vmlinuz --initrd node.img`,
		Args: command.Exactly(1),
		RunE: func(c *cobra.Command, args []string) (err error) {
			spec.Name = args[0]
			if spec.Memory, err = config.ParseSize(memory); err != nil {
				return fmt.Errorf("--memory: %w", err)
			}
			if spec.Disk, err = config.ParseSize(disk); err != nil {
				return fmt.Errorf("--disk: %w", err)
			}
			if spec.Wait, err = parseWait(wait); err != nil {
				return fmt.Errorf("--wait-for-host: %w", err)
			}
			if spec.SSHKeys, err = mergeSSHKeys(sshKeyFiles); err != nil {
				return fmt.Errorf("--ssh-key: %w", err)
			}
			return a.vcCreate(c.Context(), &spec)
		},
	}
	f := c.Flags()
	f.SortFlags = false
	f.IntVar(&spec.Count, "count", 1, "`NUMBER` of VMs")
	f.StringVar(&spec.Image, "image", "", "disk image `FILE` (qcow2 or raw) from which each VM's disk starts")
	f.StringVar(&disk, "disk", "0", "`SIZE` of each VM's disk, such as 20G; 0 uses the size of the image")
	f.StringArrayVar(&sshKeyFiles, "ssh-key", nil, "`FILE` of public SSH keys for the image's default user; may be repeated")
	f.StringVar(&spec.UserData, "user-data", "", "cloud-init user data `FILE`")
	f.StringVar(&spec.Kernel, "kernel", "", "kernel `FILE` to boot instead of the image's boot loader")
	f.StringVar(&spec.Initrd, "initrd", "", "initrd `FILE` for --kernel; without --image, it is the root file system")
	f.StringVar(&spec.Append, "append", "", "`TEXT` to add to the kernel command line, such as root=/dev/vda1")
	f.IntVar(&spec.CPUs, "cpus", 1, "`NUMBER` of CPUs of each VM")
	f.StringVar(&memory, "memory", defaultMemory, "`SIZE` of each VM's memory, such as 512M")
	f.IntVar(&spec.MaxPerHost, "max-per-host", 0, "maximum `NUMBER` of this cluster's VMs on one host; 0 means no limit")
	f.StringVar(&spec.Hosts, "hosts", "", "`NODESET` of the hosts that may run the VMs (default: all)")
	f.StringVar(&wait, "wait-for-host", "0s",
		"`DURATION` after which a VM leaves its lost host, even if it loses its local disk;\nwith 0s, a local disk is never left, and with forever, no VM leaves by itself")
	for _, file := range []string{"image", "ssh-key", "user-data", "kernel", "initrd"} {
		command.CompleteFlag(c, file, command.Files)
	}
	command.CompleteFlag(c, "hosts", a.CompleteNodes())
	return c
}

func (a *app) vcCreate(ctx context.Context, spec *publish.VirtualSpec) error {
	var site *publish.VirtualDocument
	if spec.Image != "" { // The query precedes the request, because it would otherwise wait for the new guests.
		ctx, cancel := context.WithTimeout(ctx, siteQueryTimeout)
		defer cancel()
		site, _ = a.Client().Virtual(ctx)
	}
	err := a.sendVMRequest(ctx, publish.VirtualOrder{Kind: "create", Spec: spec}, "rollcall vc show "+spec.Name+" shows the state of its VMs")
	if err == nil {
		a.noteDataPolicy(site, spec)
	}
	return err
}

// siteQueryTimeout limits how long a note may delay a command.
const siteQueryTimeout = time.Second

// noteDataPolicy says what happens to the data of a new cluster's VMs if their host fails. site may be nil.
func (a *app) noteDataPolicy(site *publish.VirtualDocument, spec *publish.VirtualSpec) {
	switch {
	case spec.Image == "":
	case site != nil && site.SharedDisks:
		a.Note("the disks are on shared storage, so a VM keeps its data if its host fails")
	case spec.Wait <= 0:
		a.Note("if a host fails, its VMs with local disks keep their data and stay down until it returns")
	default:
		wait := time.Duration(max(cmp.Or(site, &publish.VirtualDocument{}).GracePeriod, float64(spec.Wait)) * float64(time.Second))
		a.Note("if a host is away for %v, its VMs with local disks restart elsewhere without their data", wait)
	}
}

// parseWait parses --wait-for-host into the value of VirtualSpec.Wait, which is in seconds, or -1 for forever.
func parseWait(s string) (int, error) {
	if s = strings.ToLower(strings.TrimSpace(s)); s == "forever" {
		return -1, nil
	}
	d, err := time.ParseDuration(s)
	if err != nil || d < 0 || d%time.Second != 0 {
		return 0, fmt.Errorf("bad duration %.80q; write for example 10m, or forever", s)
	}
	return int(d / time.Second), nil
}

func (a *app) vcScaleCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "scale NAME COUNT",
		Short: "Change the number of VMs in a virtual cluster",
		Long: `Change the number of VMs in a virtual cluster. New VMs get the lowest free numbers. Scaling down
deletes the VMs with the highest numbers, and retains their disks (see rollcall vc disks).`,
		Example:           "  rollcall vc scale mpi 16",
		Args:              command.Exactly(2),
		ValidArgsFunction: command.Positional(a.completeVirtualCluster),
		RunE: func(c *cobra.Command, args []string) error {
			count, err := strconv.Atoi(args[1])
			if err != nil {
				return fmt.Errorf("invalid count %.80q; give a number", args[1])
			}
			return a.sendVMRequest(c.Context(), publish.VirtualOrder{Kind: "scale", Names: args[0], Count: count},
				"rollcall vc show "+args[0]+" shows the state of its VMs")
		},
	}
}

// synonyms holds the names that other tools use for these commands.
var synonyms = map[string][]string{
	"start": {"resume", "boot"}, "stop": {"suspend", "shutdown"}, "delete": {"remove", "rm", "destroy"},
}

// vcNamesCommand returns a command that acts on the VMs in a node set.
func (a *app) vcNamesCommand(kind, short, example string) *cobra.Command {
	return &cobra.Command{
		Use:               kind + " NODESET",
		SuggestFor:        synonyms[kind],
		Short:             short,
		Long:              short + ".\n\nNODESET names VMs, such as mpi[3-5], or whole virtual clusters. It is safe to repeat the command.",
		Example:           "  rollcall vc " + kind + " " + example,
		Args:              command.Exactly(1),
		ValidArgsFunction: command.Positional(a.completeVMs),
		RunE: func(c *cobra.Command, args []string) error {
			done := "rollcall vc list shows what is running"
			if kind == "delete" {
				done = "rollcall vc disks lists any retained disks"
				if unknown := a.unknownVMs(c.Context(), args[0]); len(unknown) > 0 {
					done = "not found: " + hostlist.Fold(unknown)
				}
			}
			err := a.sendVMRequest(c.Context(), publish.VirtualOrder{Kind: kind, Names: args[0]}, done)
			if err == nil && kind == "start" {
				a.noteWaits(c.Context(), args[0])
			}
			return err
		},
	}
}

// noteWaits names the VMs in a hostlist that wait for the hosts of their disks.
func (a *app) noteWaits(ctx context.Context, list string) {
	ctx, cancel := context.WithTimeout(ctx, siteQueryTimeout)
	defer cancel()
	d, err := a.Client().Virtual(ctx)
	if err != nil {
		return
	}
	names, _ := hostlist.Expand(list)
	var vms, hosts []string
	for _, c := range d.Clusters {
		for _, m := range c.Machines {
			isNamed := slices.Contains(names, c.Name) || slices.Contains(names, m.Name)
			if m.WaitsFor != "" && m.WaitsFor != publish.WaitGracePeriod && isNamed {
				vms, hosts = append(vms, m.Name), append(hosts, m.Disk)
			}
		}
	}
	if len(vms) > 0 {
		a.Note("%s cannot start without the disks on %s; rollcall vc show says why", hostlist.Fold(vms), hostlist.Fold(hosts))
	}
}

func (a *app) vcStopCommand() *cobra.Command {
	var limit time.Duration
	c := a.vcNamesCommand("stop", "Shut VMs down and keep their disks", "'mpi[3-5]'")
	c.Long += `

Each guest is asked to shut down, as if its power button were pressed, and is powered off if it
does not finish in time. The command does not wait for that. Repeat it with --shutdown 0 to power
the VMs off immediately. A VM that you start meanwhile finishes its shutdown first.`
	c.Example += "\n  rollcall vc stop db --shutdown 2m"
	c.RunE = func(c *cobra.Command, args []string) error {
		if limit < 0 || limit > config.MaxShutdownTimeout {
			return fmt.Errorf("--shutdown: %v is out of range; give 0s to %v", limit, config.MaxShutdownTimeout)
		}
		seconds := int((limit + time.Second - 1) / time.Second)
		return a.sendVMRequest(c.Context(), publish.VirtualOrder{Kind: "stop", Names: args[0], Count: seconds},
			"rollcall vc list shows what is running")
	}
	c.Flags().DurationVar(&limit, "shutdown", config.DefaultShutdownTimeout, "give the guests this `DURATION` to shut down; 0 powers them off")
	return c
}

// unknownVMs returns the names in a hostlist that match no virtual cluster and no VM. It returns nothing if the daemon
// does not answer or the list is invalid.
func (a *app) unknownVMs(ctx context.Context, list string) []string {
	ctx, cancel := a.WithTimeout(ctx)
	defer cancel()
	d, err := a.Client().Virtual(ctx)
	if err != nil {
		return nil
	}
	names, _ := hostlist.Expand(list)
	return slices.DeleteFunc(names, func(name string) bool {
		_, m := findVM(d, name)
		_, unknown := findVirtualCluster(d, name)
		return m != nil || unknown == nil
	})
}

// vmRequestTimeout is longer than the time for which the daemon waits for a request to be confirmed, because the
// daemon's error is more specific.
const vmRequestTimeout = 20 * time.Second

func (a *app) sendVMRequest(ctx context.Context, o publish.VirtualOrder, done string) error {
	err := a.submitVMRequest(ctx, o)
	if err == nil {
		a.Note("accepted; %s", done)
	}
	return err
}

func (a *app) submitVMRequest(ctx context.Context, o publish.VirtualOrder) error {
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(a.Timeout, vmRequestTimeout))
	defer cancel()
	err := a.Client().Provide(ctx, o)
	if !o.DryRun && (errors.Is(err, context.Canceled) || errors.Is(err, publish.ErrTimeout)) {
		a.Note("the request may still take effect; repeat the command to be sure")
	}
	return err
}

// lastLine returns the last line of a reason without control characters, so that it fits in a table.
func lastLine(output string) string {
	output = strings.TrimSpace(output)
	output = output[strings.LastIndexByte(output, '\n')+1:]
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return -1
		}
		return r
	}, output)
}
