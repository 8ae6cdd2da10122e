package vc

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/BurntSushi/toml"
	"github.com/spf13/cobra"

	"rollcall/cmd/internal/cli/command"
	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/host/names"
	"rollcall/cmd/internal/host/textfile"
	"rollcall/view/hostlist"
	"rollcall/view/publish"
)

// specMax limits the size in bytes of a virtual cluster's file, because the TOML decoder is extremely slow on long
// dotted keys.
const specMax = config.LineMax

func (a *app) vcApplyCommand() *cobra.Command {
	dryRun := false
	c := &cobra.Command{
		Use:   "apply FILE",
		Short: "Create or update a virtual cluster from a file",
		Long: `Create or update a virtual cluster from a TOML file, or from standard input if FILE is -. A key
that the file omits keeps its present value. The command prints each change, and when it takes
effect. It restarts no VM. If count is lower than before, it removes VMs and retains their disks.

The keys are name and the flags of rollcall vc create, with underscores for dashes. A relative
ssh_key refers to the directory of FILE.

  name      = "mpi"
  count     = 8
  image     = "debian.qcow2"
  disk      = "20G"
  ssh_key   = "~/.ssh/id_ed25519.pub"
  user_data = "mpi.yaml"
  memory    = "2G"`,
		Example:           "  rollcall vc apply mpi.toml --dry-run\n  rollcall vc apply mpi.toml",
		Args:              command.Exactly(1),
		ValidArgsFunction: command.Positional(command.Files),
		RunE: func(c *cobra.Command, args []string) error {
			f := os.Stdin
			if args[0] != "-" {
				var err error
				if f, err = os.Open(args[0]); err != nil {
					return fmt.Errorf("read virtual cluster: %w", err)
				}
				defer f.Close()
			}
			spec, given, err := readSpec(f, filepath.Dir(args[0]))
			if err != nil {
				return fmt.Errorf("%s: %w", args[0], err)
			}
			return a.vcApply(c.Context(), spec, given, dryRun)
		},
	}
	c.Flags().BoolVar(&dryRun, "dry-run", false, "check the file and print the changes, but make none")
	return c
}

// vcApply applies a file that sets the given keys of spec.
func (a *app) vcApply(ctx context.Context, spec *publish.VirtualSpec, given []string, dryRun bool) error {
	queryCtx, cancel := context.WithTimeout(ctx, cmp.Or(a.Timeout, vmRequestTimeout))
	defer cancel()
	d, err := a.Client().Virtual(queryCtx)
	if err != nil {
		return err
	}
	if d.Outdated {
		return errors.New("this node has no valid view, so the present settings are unknown: run the command on a member")
	}
	order := publish.VirtualOrder{Kind: "apply", Spec: spec, DryRun: dryRun}
	existing, _ := findVirtualCluster(d, spec.Name)
	if existing == nil {
		order.Kind = "create" // This fails if the cluster has been created meanwhile, instead of resetting its settings.
	} else {
		order.Count = len(existing.Machines) // The plan is true only for these VMs.
	}
	plan, done := planApply(d, existing, spec, given), "rollcall vc show "+spec.Name+" shows the state of its VMs"
	if err := a.submitVMRequest(ctx, order); err != nil {
		return err
	}
	if a.Output == command.OutputJSON {
		err = a.JSON(plan)
	} else {
		err = plan.print(a.Stdout)
	}
	if dryRun {
		a.Note("this was a dry run, and nothing was changed")
	} else {
		a.Note("accepted; %s", done)
	}
	if existing == nil {
		a.noteDataPolicy(d, spec)
	}
	return err
}

// These say when a change takes effect.
const (
	effectNow       = "now"
	effectNextStart = "when a VM next starts"
	effectNewDisks  = "only for new disks"
	effectPlacement = "when a VM next needs a host"
)

// specKey is a key of a virtual cluster's file, other than name.
type specKey struct {
	name, effect string
	text         func(*publish.VirtualSpec) string // text formats the value.
	differs      func(a, b *publish.VirtualSpec) bool
	take         func(to, from *publish.VirtualSpec) // take copies the value.
}

func keyFor[T comparable](name, effect string, field func(*publish.VirtualSpec) *T, format func(T) string) specKey {
	return specKey{
		name, effect,
		func(s *publish.VirtualSpec) string { return format(*field(s)) },
		func(a, b *publish.VirtualSpec) bool { return *field(a) != *field(b) },
		func(to, from *publish.VirtualSpec) { *field(to) = *field(from) },
	}
}

var specKeys = []specKey{
	keyFor("count", effectNow, func(s *publish.VirtualSpec) *int { return &s.Count }, strconv.Itoa),
	keyFor("image", effectNewDisks, func(s *publish.VirtualSpec) *string { return &s.Image }, strconv.Quote),
	keyFor("disk", effectNewDisks, func(s *publish.VirtualSpec) *uint64 { return &s.Disk }, exactSize),
	keyFor("ssh_key", effectNewDisks, func(s *publish.VirtualSpec) *string { return &s.SSHKeys }, sshKeysText),
	keyFor("user_data", effectNextStart, func(s *publish.VirtualSpec) *string { return &s.UserData }, strconv.Quote),
	keyFor("kernel", effectNextStart, func(s *publish.VirtualSpec) *string { return &s.Kernel }, strconv.Quote),
	keyFor("initrd", effectNextStart, func(s *publish.VirtualSpec) *string { return &s.Initrd }, strconv.Quote),
	keyFor("append", effectNextStart, func(s *publish.VirtualSpec) *string { return &s.Append }, strconv.Quote),
	keyFor("cpus", effectNextStart, func(s *publish.VirtualSpec) *int { return &s.CPUs }, strconv.Itoa),
	keyFor("memory", effectNextStart, func(s *publish.VirtualSpec) *uint64 { return &s.Memory }, exactSize),
	keyFor("max_per_host", effectPlacement, func(s *publish.VirtualSpec) *int { return &s.MaxPerHost }, strconv.Itoa),
	keyFor("hosts", effectPlacement, func(s *publish.VirtualSpec) *string { return &s.Hosts }, strconv.Quote),
	keyFor("wait_for_host", effectNow, func(s *publish.VirtualSpec) *int { return &s.Wait }, waitText),
}

// exactSize formats a size with the largest unit that divides it.
func exactSize(bytes uint64) string {
	unit := 0
	for ; bytes >= 1024 && bytes%1024 == 0 && unit < 4; unit++ {
		bytes /= 1024
	}
	return strconv.FormatUint(bytes, 10) + []string{"", "K", "M", "G", "T"}[unit]
}

// waitText is the inverse of parseWait.
func waitText(seconds int) string {
	if seconds < 0 {
		return "forever"
	}
	return (time.Duration(seconds) * time.Second).String()
}

// applyPlan describes what rollcall vc apply does.
type applyPlan struct {
	Name    string       `json:"name"`
	Creates bool         `json:"creates"`
	Changes []specChange `json:"changes"`
	Adds    []string     `json:"adds"`    // Adds lists the new VMs.
	Removes []string     `json:"removes"` // Removes lists the VMs that cease to exist.
}

// specChange is the change of one key.
type specChange struct {
	Key    string `json:"key"`
	From   string `json:"from"`
	To     string `json:"to"`
	Effect string `json:"effect"`
}

// planApply completes spec with the existing cluster's values for the keys that are not given, and describes the
// changes. existing is nil for a new cluster.
func planApply(d *publish.VirtualDocument, existing *publish.VirtualCluster, spec *publish.VirtualSpec, given []string) *applyPlan {
	p := &applyPlan{Name: spec.Name, Creates: existing == nil, Changes: []specChange{}, Adds: []string{}, Removes: []string{}}
	for _, path := range []*string{&spec.Image, &spec.UserData, &spec.Kernel, &spec.Initrd} {
		*path = publish.ImagePath(d.Images, *path)
	}
	if hosts, err := hostlist.Expand(spec.Hosts); err == nil { // The daemon reports any error.
		spec.Hosts = hostlist.Fold(hosts)
	}
	var vms []string
	if existing != nil {
		p.compare(&existing.VirtualSpec, spec, given)
		for _, m := range existing.Machines {
			vms = append(vms, m.Name)
		}
	}
	count := min(max(spec.Count, 0), publish.VirtualMachinesMax)
	p.Removes = append(p.Removes, vms[min(count, len(vms)):]...)
	for number := 1; len(vms)+len(p.Adds) < count; number++ {
		if name := spec.Name + strconv.Itoa(number); !slices.Contains(vms, name) {
			p.Adds = append(p.Adds, name)
		}
	}
	return p
}

// compare copies the values of the keys that are not given from old to spec, and lists the changes of the others.
func (p *applyPlan) compare(old, spec *publish.VirtualSpec, given []string) {
	for _, key := range specKeys {
		if !slices.Contains(given, key.name) {
			key.take(spec, old)
		}
		change := specChange{key.name, key.text(old), key.text(spec), key.effect}
		switch {
		case !key.differs(old, spec):
			continue
		case key.name == "image" && spec.Image == "":
			change.Effect = effectNextStart + ", which it does without its disk"
		case key.name == "image" && old.Image == "":
			change.Effect = effectNextStart
		}
		p.Changes = append(p.Changes, change)
	}
}

func (p *applyPlan) print(out io.Writer) error {
	var lines []string
	if p.Creates {
		lines = append(lines, "creates "+p.Name)
	}
	for _, c := range p.Changes {
		lines = append(lines, fmt.Sprintf("changes %s from %s to %s, effective %s", c.Key, c.From, c.To, c.Effect))
	}
	if len(p.Adds) > 0 {
		lines = append(lines, "adds "+hostlist.Fold(p.Adds))
	}
	if len(p.Removes) > 0 {
		lines = append(lines, "removes "+hostlist.Fold(p.Removes)+"; rollcall vc disks lists any retained disks")
	}
	_, err := fmt.Fprintln(out, cmp.Or(strings.Join(lines, "\n"), "changes nothing"))
	return err
}

// readSpec parses the file that describes a virtual cluster. The result has the defaults for the keys that the file
// omits, and given lists the other keys. A relative ssh_key refers to dir.
func readSpec(from io.Reader, dir string) (_ *publish.VirtualSpec, given []string, _ error) {
	text, err := io.ReadAll(io.LimitReader(from, specMax+1))
	if err != nil {
		return nil, nil, err
	}
	if len(text) > specMax {
		return nil, nil, fmt.Errorf("longer than %d bytes", specMax)
	}
	file := struct {
		Name, Image, Disk, Kernel, Initrd, Append, Memory, Hosts string

		SSHKey      string `toml:"ssh_key"`
		UserData    string `toml:"user_data"`
		Wait        string `toml:"wait_for_host"`
		Count, CPUs int
		MaxPerHost  int `toml:"max_per_host"`
	}{Count: 1, CPUs: 1, Memory: defaultMemory, Disk: "0", Wait: "0s"}
	meta, err := toml.Decode(string(textfile.Decode(text)), &file)
	if syntax, ok := errors.AsType[toml.ParseError](err); ok {
		return nil, nil, fmt.Errorf("line %d: %s", syntax.Position.Line, syntax.Message)
	}
	if err != nil {
		return nil, nil, err
	}
	if unknown := meta.Undecoded(); len(unknown) > 0 {
		keys := []string{"name"}
		for _, key := range specKeys {
			keys = append(keys, key.name)
		}
		return nil, nil, fmt.Errorf("unknown key %.80s%s", unknown[0], names.Suggest(unknown[0].String(), keys))
	}
	if file.Name == "" {
		return nil, nil, errors.New(`no name; set for example name = "mpi"`)
	}
	memory, err := config.ParseSize(file.Memory)
	if err != nil {
		return nil, nil, fmt.Errorf("memory: %w", err)
	}
	disk, err := config.ParseSize(file.Disk)
	if err != nil {
		return nil, nil, fmt.Errorf("disk: %w", err)
	}
	wait, err := parseWait(file.Wait)
	if err != nil {
		return nil, nil, fmt.Errorf("wait_for_host: %w", err)
	}
	sshKeys, err := readSSHKeys(dir, file.SSHKey)
	if err != nil {
		return nil, nil, fmt.Errorf("ssh_key: %w", err)
	}
	for _, key := range meta.Keys() {
		given = append(given, strings.ToLower(key.String())) // The decoder ignores case too.
	}
	return &publish.VirtualSpec{
		Name: file.Name, Count: file.Count, Image: file.Image, Disk: disk, UserData: file.UserData,
		Kernel: file.Kernel, Initrd: file.Initrd, Append: file.Append, CPUs: file.CPUs, Memory: memory,
		MaxPerHost: file.MaxPerHost, Hosts: file.Hosts, Wait: wait, SSHKeys: sshKeys,
	}, given, nil
}
