package hosting

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/daemon/survey"
	"rollcall/cmd/internal/rpc"
	"rollcall/cmd/internal/vm/image"
	"rollcall/control/rules"
	"rollcall/control/virtual"
	"rollcall/view"
	"rollcall/view/publish"
)

// validateCommand returns an error if this node can already see that a command would fail, so that no part of it takes
// effect. The leader later repeats the checks that depend only on the table. top is the latest view, and isHost is
// whether this node is a VM host.
func validateCommand(v *config.Virtual, isHost bool, t *virtual.Table, top *view.Group, o *virtual.Command) error {
	withNetwork := *o
	withNetwork.Network = v.Network()
	count := o.Count
	if o.Spec != nil {
		count = o.Spec.Count
	}
	if count > publish.VirtualMachinesMax && o.Kind != virtual.CommandStop {
		return fmt.Errorf("%s a virtual cluster: %d VMs requested, but at most %d are allowed", o.Kind, count, publish.VirtualMachinesMax)
	}
	next, err := t.Give(&withNetwork)
	if err = cmp.Or(checkMigration(v, t, o), err, checkDiskDecision(t, o)); err != nil {
		return err
	}
	if o.Spec != nil {
		if o.Spec.SSHKeys != "" && o.Spec.Image == "" {
			return fmt.Errorf("virtual cluster %s: an SSH key requires an image, because cloud-init installs it", o.Spec.Name)
		}
		if err := o.Spec.Fits(hostsIn(v, top, t)); err != nil {
			return err
		}
	}
	for _, spec := range neededFiles(t, o) {
		if err := checkBootFilesInTime(v.Images, isHost, &spec); err != nil {
			return err
		}
	}
	return cmp.Or(next.Stays(&withNetwork, hostsIn(v, top, t)), next.Crowds(t, hostsIn(v, top, t)))
}

// neededFiles returns specs with the files that must exist for a command. They include an image only if the command
// creates disks from it. Existing disks use their kept images, so the original may be gone.
func neededFiles(t *virtual.Table, o *virtual.Command) (specs []virtual.Spec) {
	if o.Spec != nil {
		needed, c := *o.Spec, t.Cluster(o.Spec.Name)
		if c != nil && c.Image == needed.Image && c.Disk == needed.Disk && needed.Count <= c.Count {
			needed.Image = ""
		}
		return []virtual.Spec{needed}
	}
	for _, name := range o.About() {
		c := t.Cluster(name)
		if c == nil {
			continue
		}
		grows := o.Kind == virtual.CommandScale && o.Count > c.Count
		if grows || o.Kind == virtual.CommandAbandon {
			specs = append(specs, virtual.Spec{Name: c.Name, Image: c.Image, Disk: c.Disk, Kernel: c.Kernel})
		}
	}
	return specs
}

// imagesTimeout limits how long a command waits for the image directory.
const imagesTimeout = 5 * time.Second

// imageChecks is a semaphore that limits the threads which a hung image directory can hold.
var imageChecks = make(chan struct{}, 4)

// checkBootFilesInTime is checkBootFiles, but gives up if the image directory hangs.
func checkBootFilesInTime(images string, isHost bool, s *virtual.Spec) error {
	timeout, result, spec := time.After(imagesTimeout), make(chan error, 1), *s
	select {
	case imageChecks <- struct{}{}:
		go func() {
			defer func() { <-imageChecks }()
			result <- checkBootFiles(images, isHost, &spec)
		}()
		select {
		case err := <-result:
			return err
		case <-timeout:
		}
	case <-timeout:
	}
	return fmt.Errorf("virtual cluster %s: the image directory %s did not answer within %v, so nothing was changed: check its storage server",
		s.Name, images, imagesTimeout)
}

// checkBootFilesOnHosts returns an error if all hosts in the view reject the files of a spec. A VM
// host has checked its own files instead. A host that does not answer may have the files, so it lets the command pass.
func (s *Hosting) checkBootFilesOnHosts(ctx context.Context, top *view.Group, spec *virtual.Spec) error {
	if s.Config.VirtualHost() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, survey.Timeouts[rpc.ScopeNode].All)
	defer cancel()
	hosts, _ := s.hostsToAsk(top)
	var problems []string
	survey.QueryAll(hosts, func(host rules.Entry) *string {
		problem, err := s.AskBootFiles(ctx, s.DaemonOf(host.Name).RPC, spec)
		if err != nil || *problem == "" {
			cancel() // The other answers no longer matter.
			return nil
		}
		return problem
	}, func(host rules.Entry, problem *string) {
		if problem != nil {
			problems = append(problems, fmt.Sprintf("%s (on %s, and no other host in the view can boot it either)", *problem, host.Name))
		}
	})
	if len(hosts) == 0 || len(problems) < len(hosts) {
		return nil
	}
	return errors.New(slices.Min(problems))
}

// checkBootFiles validates the files that a VM boots from. They must be in the images directory, because otherwise any
// user who may create VMs could read any file on a host. The files themselves are checked only if this node is a VM
// host.
func checkBootFiles(images string, isHost bool, s *virtual.Spec) error {
	for _, path := range []string{s.Image, s.UserData, s.Kernel, s.Initrd} {
		if path == "" {
			continue
		}
		if within, err := filepath.Rel(images, path); err != nil || !filepath.IsLocal(within) {
			return fmt.Errorf("virtual cluster %s: %.200q is not in the images directory %s", s.Name, path, images)
		}
		if !isHost {
			continue
		}
		if info, err := image.Stat(images, path); err != nil {
			return fmt.Errorf("virtual cluster %s: %w", s.Name, err)
		} else if info.Mode()&0o004 == 0 && path == s.Kernel {
			return fmt.Errorf("virtual cluster %s: %s must be world-readable because each VM runs as its own user: run chmod a+r on it", s.Name, path)
		}
	}
	if s.UserData != "" && isHost {
		text, err := image.UserData(images, s.UserData)
		if err != nil {
			return fmt.Errorf("virtual cluster %s: %w", s.Name, err)
		}
		if err := image.CheckVendorData(text); err != nil {
			return fmt.Errorf("virtual cluster %s: user data %s: %w", s.Name, s.UserData, err)
		}
	}
	if s.Kernel != "" && isHost {
		if err := image.CheckKernel(s.Kernel); err != nil {
			return fmt.Errorf("virtual cluster %s: %w", s.Name, err)
		}
	}
	if s.Image == "" || !isHost {
		return nil
	}
	disk, err := image.Inspect(s.Image)
	switch {
	case err != nil:
		return fmt.Errorf("virtual cluster %s: %w", s.Name, err)
	case !disk.Boots && s.Kernel == "":
		return fmt.Errorf("virtual cluster %s: %s has no boot loader: decompress it if it is compressed, or specify a kernel", s.Name, s.Image)
	case s.Disk != 0 && s.Disk < disk.Size:
		return fmt.Errorf("virtual cluster %s: a disk of %d bytes is too small for %s, which has %d bytes", s.Name, s.Disk, s.Image, disk.Size)
	}
	return nil
}
