package machine

import (
	"context"
	"crypto/sha256"
	_ "embed"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// fullPackages are the metapackages of Debian's full kernels. The cloud kernels do not include ib_ipoib.
var fullPackages = map[string]metapackage{
	"6.1":  {name: "linux-image-amd64"},
	"6.12": {name: "linux-image-6.12-amd64"},
}

// softibSource is a kernel module that simulates InfiniBand adapters, a switch and a subnet administrator.
//
//go:embed softib/softib.c
var softibSource []byte

// FetchInfiniBand is like Fetch, but returns a kernel whose guests have IPoIB devices named ib0, ib1 and so on. The
// devices belong to the kernel's own ib_ipoib driver, which runs on the simulated adapters of softib/softib.c. The
// first call also downloads the kernel's headers and builds that module, which needs make and gcc-12.
func FetchInfiniBand(ctx context.Context, cache, series string) (*Kernel, error) {
	k, err := fetch(ctx, filepath.Join(cache, "linux-full-"+series), series, fullPackages)
	if err != nil {
		return nil, err
	}
	module := filepath.Join(k.Root, fmt.Sprintf("softib-%.6x.ko", sha256.Sum256(softibSource)))
	if _, err := os.Stat(module); err != nil {
		if err := k.buildSoftib(ctx, module); err != nil {
			return nil, fmt.Errorf("build the softib module for Linux %s: %w; if the headers of that release are gone, remove %s",
				k.Release, err, k.Root)
		}
	}
	k.extraModules = []string{"ib_ipoib", "bonding", "bridge", "8021q", "ipip"}
	k.builtModules = []string{module}
	return k, nil
}

// buildSoftib compiles softibSource against the kernel's headers and writes the result to the file module.
func (k *Kernel) buildSoftib(ctx context.Context, module string) error {
	scratch, err := os.MkdirTemp(k.Root, "build-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(scratch)
	common, err := k.unpackHeaders(ctx, scratch)
	if err != nil {
		return err
	}
	source := filepath.Join(scratch, "softib")
	if err := errors.Join(
		os.Mkdir(source, 0o755),
		os.WriteFile(source+"/softib.c", softibSource, 0o644),
		os.WriteFile(source+"/Kbuild", []byte("obj-m := softib.o\n"), 0o644),
	); err != nil {
		return err
	}
	// The Makefile of the release includes the common one by its installed path, so name the common one directly.
	// MAKEFLAGS would pass the options of a calling make on to the kernel's build.
	_, err = command(ctx, filepath.Join(scratch, "usr/src/linux-headers-"+k.Release), "env", "--unset=MAKEFLAGS",
		"make", "--silent", "--file", filepath.Join(common, "Makefile"), "M="+source, "CONFIG_DEBUG_INFO_BTF_MODULES=", "modules")
	if err != nil {
		return err
	}
	return os.Rename(source+"/softib.ko", module)
}

// unpackHeaders downloads the kernel's headers and build scripts and unpacks them in dir. It returns the directory of
// the headers that all flavors of the release share.
func (k *Kernel) unpackHeaders(ctx context.Context, dir string) (common string, err error) {
	wanted := []string{"linux-headers-" + k.Release}
	depends, err := command(ctx, dir, "apt-cache", "depends", "--important", wanted[0])
	if err != nil {
		return "", err
	}
	for name := range strings.FieldsSeq(depends) {
		switch {
		case strings.HasSuffix(name, "-common"):
			common = filepath.Join(dir, "usr/src", name)
			wanted = append(wanted, name)
		case strings.HasPrefix(name, "linux-kbuild-"):
			wanted = append(wanted, name)
		}
	}
	if _, err := command(ctx, dir, "apt-get", append([]string{"download"}, wanted...)...); err != nil {
		return "", err
	}
	_, err = command(ctx, dir, "bash", "-euc", `for archive in *.deb; do dpkg-deb --extract "$archive" .; done`)
	return common, err
}
