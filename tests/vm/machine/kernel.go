package machine

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// packages are those of Debian 12 that depend on the newest kernel of a series.
var packages = map[string]string{
	"6.1":  "linux-image-cloud-amd64",
	"6.12": "linux-image-6.12-cloud-amd64",
}

// modules are those that machines load, with what they depend on; a kernel may have some built in.
var modules = []string{"virtio_pci", "virtio_console", "virtio_net", "virtio_blk", "veth", "sch_ingress", "sch_tbf", "cls_bpf"}

// Kernel is an unpacked kernel package.
type Kernel struct {
	Release string // as uname -r says
	Root    string // where it is unpacked: boot/, lib/modules/

	extraModules []string // names of packaged modules that its guests load in addition to the usual ones
	builtModules []string // files of modules that were built for it; its guests load them last
}

// Fetch gives the kernel of a series, 6.1 or 6.12, from the cache. The first time it downloads the newest.
func Fetch(ctx context.Context, cache, series string) (*Kernel, error) {
	return fetch(ctx, filepath.Join(cache, "linux-"+series), series, packages)
}

// fetch returns the kernel in the directory root. If root does not exist, fetch downloads the kernel on which the
// series' metapackage depends.
func fetch(ctx context.Context, root, series string, metapackages map[string]string) (*Kernel, error) {
	root, err := filepath.Abs(root)
	if err != nil {
		return nil, err
	}
	if _, err := os.Stat(root); errors.Is(err, os.ErrNotExist) {
		if err := download(ctx, root, metapackages[series]); err != nil {
			return nil, fmt.Errorf("fetch kernel %s: %w", series, err)
		}
	}
	releases, err := os.ReadDir(filepath.Join(root, "lib/modules"))
	if err != nil || len(releases) != 1 {
		return nil, fmt.Errorf("kernel %s: remove %s, to have it fetched again: %d releases, %w", series, root, len(releases), err)
	}
	return &Kernel{Release: releases[0].Name(), Root: root}, nil
}

// download unpacks the package beside the place where it belongs, and moves it there when all is well.
func download(ctx context.Context, root, newest string) error {
	if newest == "" {
		return errors.New("no such series is known")
	}
	if err := os.MkdirAll(filepath.Dir(root), 0o755); err != nil {
		return err
	}
	scratch, err := os.MkdirTemp(filepath.Dir(root), "download-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(scratch)
	if archive(ctx, scratch, newest) != nil { // apt may know of no packages yet, or of old ones
		if _, err := command(ctx, "", "apt-get", "update", "--error-on=any"); err != nil {
			return err
		}
		if err := archive(ctx, scratch, newest); err != nil {
			return err
		}
	}
	archives, err := filepath.Glob(scratch + "/*.deb")
	if err != nil || len(archives) != 1 {
		return fmt.Errorf("%s gave %d archives, %w", newest, len(archives), err)
	}
	unpacked := scratch + "/unpacked"
	if _, err := command(ctx, scratch, "dpkg-deb", "--extract", archives[0], unpacked); err != nil {
		return err
	}
	releases, err := filepath.Glob(unpacked + "/lib/modules/*")
	if err != nil || len(releases) != 1 {
		return fmt.Errorf("%s has %d releases, %w", newest, len(releases), err)
	}
	if _, err := command(ctx, scratch, "depmod", "--basedir", unpacked, filepath.Base(releases[0])); err != nil {
		return err
	}
	return os.Rename(unpacked, root)
}

// archive downloads the package that another depends on.
func archive(ctx context.Context, dir, newest string) error {
	depends, err := command(ctx, dir, "apt-cache", "depends", "--important", newest)
	if err != nil {
		return err
	}
	_, image, ok := strings.Cut(depends, "Depends: ")
	if !ok {
		return fmt.Errorf("package %s depends on no kernel", newest)
	}
	image, _, _ = strings.Cut(image, "\n")
	_, err = command(ctx, dir, "apt-get", "download", image)
	return err
}

// Image is the file that qemu boots.
func (k *Kernel) Image() string { return filepath.Join(k.Root, "boot", "vmlinuz-"+k.Release) }

// modules lists the files of the modules that machines load, in their order.
func (k *Kernel) modules(ctx context.Context) ([]string, error) {
	args := slices.Concat([]string{"--dirname", k.Root, "--set-version", k.Release, "--show-depends", "--all"}, modules, k.extraModules)
	plan, err := command(ctx, "", "modprobe", args...)
	if err != nil {
		return nil, err
	}
	var files []string
	for line := range strings.Lines(plan) {
		if file, ok := strings.CutPrefix(line, "insmod "); ok {
			files = append(files, strings.Fields(file)[0]) // Options from the configuration of this host may follow.
		}
	}
	return append(files, k.builtModules...), nil
}

// command runs a program of this host and gives what it said.
func command(ctx context.Context, dir, name string, args ...string) (string, error) {
	c := exec.CommandContext(ctx, name, args...)
	c.Dir = dir
	var said strings.Builder
	c.Stderr = &said
	out, err := c.Output()
	if err != nil {
		return "", fmt.Errorf("%s %s: %w: %s", name, strings.Join(args, " "), err, strings.TrimSpace(said.String()))
	}
	return string(out), nil
}
