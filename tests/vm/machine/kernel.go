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

// metapackage is a Debian package that depends on the newest kernel of a series.
type metapackage struct {
	name    string
	suite   string // suite is the code name of the Debian release that contains it, or empty for this host's release.
	isARM64 bool   // isARM64 selects the package for arm64, and needs a suite.
}

// packages maps each kernel series to its metapackage.
var packages = map[string]metapackage{
	"5.10": {name: "linux-image-cloud-amd64", suite: "bullseye"},
	"6.1":  {name: "linux-image-cloud-amd64", suite: "bookworm"},
	"6.12": {name: "linux-image-6.12-cloud-amd64"},
	// Unlike the kernels for clouds, Debian 13's standard kernel has the drivers of real network cards.
	"debian13": {name: "linux-image-amd64", suite: "trixie"},
}

// modules lists the modules that VMs load, together with their dependencies. A kernel may have some of them built in.
var modules = []string{"virtio_pci", "virtio_console", "virtio_net", "virtio_blk", "veth", "sch_ingress", "sch_tbf", "cls_bpf"}

// Kernel is a kernel image and its modules.
type Kernel struct {
	Release string // Release is the output of uname -r.
	Root    string // Root is the directory that contains lib/modules/, or empty if the kernel has no modules.

	image        string
	isARM64      bool     // isARM64 is true for a kernel from FetchARM64, whose Root also contains busybox.
	extraModules []string // extraModules names the packaged modules that guests load in addition to the usual ones.
	// builtModules lists the files of modules that were built for this kernel. Guests load them last.
	builtModules []string
}

// Fetch returns the cached kernel of a series: 5.10, 6.1, 6.12 or debian13. The first call downloads the newest one.
func Fetch(ctx context.Context, cache, series string) (*Kernel, error) {
	return fetch(ctx, filepath.Join(cache, "linux-"+series), series, packages)
}

// FetchARM64 is like Fetch, but returns Debian 13's arm64 kernel with pages of 16 KiB.
// Its guests need qemu-system-aarch64.
func FetchARM64(ctx context.Context, cache string) (*Kernel, error) {
	const series = "arm64-16k"
	return fetch(ctx, filepath.Join(cache, "linux-"+series), series, map[string]metapackage{
		series: {name: "linux-image-" + series, suite: "trixie", isARM64: true},
	})
}

// fetch returns the kernel in the directory root. If root does not exist, fetch downloads the kernel on which the
// series' metapackage depends.
func fetch(ctx context.Context, root, series string, metapackages map[string]metapackage) (*Kernel, error) {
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
		return nil, fmt.Errorf("kernel %s: remove %s to download it again: found %d releases, %w", series, root, len(releases), err)
	}
	release := releases[0].Name()
	return &Kernel{Release: release, Root: root, image: filepath.Join(root, "boot", "vmlinuz-"+release), isARM64: metapackages[series].isARM64}, nil
}

// download unpacks the kernel package next to root, and renames it to root once it is complete.
func download(ctx context.Context, root string, meta metapackage) error {
	if meta.name == "" {
		return errors.New("unknown kernel series")
	}
	if err := os.MkdirAll(filepath.Dir(root), 0o755); err != nil {
		return err
	}
	scratch, err := os.MkdirTemp(filepath.Dir(root), "download-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(scratch)
	if downloadPackage(ctx, scratch, meta) != nil { // apt's package lists may be missing or out of date.
		if _, err := command(ctx, "", "apt-get", "update", "--error-on=any"); err != nil {
			return err
		}
		if err := downloadPackage(ctx, scratch, meta); err != nil {
			return err
		}
	}
	unpacked := scratch + "/unpacked"
	// Since Debian 13, packages expect /lib to be a link to /usr/lib.
	const unpack = `for archive in *.deb; do dpkg-deb --extract "$archive" unpacked; done; [ -e unpacked/lib ] || ln -s usr/lib unpacked/lib`
	if _, err := command(ctx, scratch, "bash", "-euc", unpack); err != nil {
		return err
	}
	releases, err := filepath.Glob(unpacked + "/lib/modules/*")
	if err != nil || len(releases) != 1 {
		return fmt.Errorf("%s has %d releases, %w", meta.name, len(releases), err)
	}
	if _, err := command(ctx, scratch, "depmod", "--basedir", unpacked, filepath.Base(releases[0])); err != nil {
		return err
	}
	return os.Rename(unpacked, root)
}

// downloadPackage downloads the package on which a metapackage depends.
func downloadPackage(ctx context.Context, dir string, meta metapackage) error {
	options, err := aptOptions(ctx, dir, meta)
	if err != nil {
		return err
	}
	depends, err := command(ctx, dir, "apt-cache", append(options, "depends", "--important", meta.name)...)
	if err != nil {
		return err
	}
	_, image, ok := strings.Cut(depends, "Depends: ")
	if !ok {
		return fmt.Errorf("package %s depends on no kernel", meta.name)
	}
	image, _, _ = strings.Cut(image, "\n")
	if options = append(options, "download", image); meta.isARM64 {
		options = append(options, "busybox-static") // The guests cannot run this host's busybox.
	}
	_, err = command(ctx, dir, "apt-get", options...)
	return err
}

// aptOptions returns the options with which apt sees only a package's suite, on the Debian mirror that this host uses.
// It downloads the suite's package list into dir, so the host's own lists stay unchanged. The empty suite needs no
// options.
func aptOptions(ctx context.Context, dir string, meta metapackage) ([]string, error) {
	if meta.suite == "" {
		return nil, nil
	}
	mirrors, err := command(ctx, dir, "apt-get", "indextargets", "--format", "$(REPO_URI)", "Label: Debian")
	if err != nil {
		return nil, err
	}
	mirror, _, ok := strings.Cut(mirrors, "\n")
	if !ok {
		return nil, errors.New("apt has no package list from a Debian mirror")
	}
	source := fmt.Sprintf("deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg target=Packages] %s %s main\n", mirror, meta.suite)
	if err := errors.Join(os.WriteFile(dir+"/sources.list", []byte(source), 0o644), os.MkdirAll(dir+"/lists/partial", 0o755)); err != nil {
		return nil, err
	}
	options := []string{
		"-o", "Dir::Etc::SourceList=" + dir + "/sources.list", "-o", "Dir::Etc::SourceParts=-",
		"-o", "Dir::State::Lists=" + dir + "/lists", "-o", "Dir::State::status=/dev/null", "-o", "Dir::Cache=" + dir,
	}
	if meta.isARM64 {
		options = append(options, "-o", "APT::Architecture=arm64", "-o", "APT::Architectures=arm64")
	}
	_, err = command(ctx, dir, "apt-get", append(options, "update", "--error-on=any")...)
	return options, err
}

// WithModules returns a copy of the kernel whose guests also load the named modules.
func (k *Kernel) WithModules(names ...string) *Kernel {
	with := *k
	with.extraModules = slices.Concat(k.extraModules, names)
	return &with
}

// Image returns the path of the kernel image.
func (k *Kernel) Image() string { return k.image }

// modules returns the files of the modules that VMs load, in load order.
func (k *Kernel) modules(ctx context.Context) ([]string, error) {
	if k.Root == "" {
		return nil, nil
	}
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

// command runs a program on the host and returns its standard output.
func command(ctx context.Context, dir, name string, args ...string) (string, error) {
	c := exec.CommandContext(ctx, name, args...)
	c.Dir = dir
	var stderr strings.Builder
	c.Stderr = &stderr
	out, err := c.Output()
	if err != nil {
		return "", fmt.Errorf("%s %s: %w: %s", name, strings.Join(args, " "), err, strings.TrimSpace(stderr.String()))
	}
	return string(out), nil
}
