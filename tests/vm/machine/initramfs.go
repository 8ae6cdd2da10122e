package machine

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
)

// These constants are shared with the guest's init process (tests/vm/guestinit).
const (
	// Modules is the directory of the kernel modules, whose file names sort in load order.
	Modules = "/modules"
	Port    = "rollcall.command" // Port is the name of the virtio port for commands.
	// DiskKey is the environment variable that names the root device, if the VM has a disk.
	DiskKey = "RC_DISK"
	Service = "/bin/service" // Service, if that file exists, runs instead of the command server.
)

// Files maps paths in the guest to files on the host. The files keep their permissions.
type Files map[string]string

// Initramfs writes an initramfs for this kernel that contains busybox, the modules, guestinit and the given files.
func (k *Kernel) Initramfs(ctx context.Context, image string, files Files) error {
	stage, err := os.MkdirTemp("", "rollcall-initramfs-")
	if err != nil {
		return fmt.Errorf("make initramfs: %w", err)
	}
	defer os.RemoveAll(stage)
	image, err = filepath.Abs(image)
	if err := errors.Join(err, k.stage(ctx, stage, files)); err != nil {
		return fmt.Errorf("make initramfs for %s: %w", k.Release, err)
	}
	if _, err := command(ctx, stage, "bash", "-euo", "pipefail", "-c",
		`find . -mindepth 1 | cpio --create --format=newc --dereference --quiet >"$1"`, "bash", image); err != nil {
		return fmt.Errorf("make initramfs for %s: %w", k.Release, err)
	}
	return nil
}

// stage fills a directory with the contents of the initramfs, mostly as symbolic links.
func (k *Kernel) stage(ctx context.Context, stage string, files Files) error {
	put := func(guestPath, hostPath string) error {
		to := filepath.Join(stage, guestPath)
		if err := os.MkdirAll(filepath.Dir(to), 0o755); err != nil {
			return err
		}
		from, err := filepath.Abs(hostPath)
		if err != nil {
			return err
		}
		return os.Symlink(from, to)
	}
	arch, busybox := runtime.GOARCH, "/bin/busybox"
	if k.isARM64 {
		arch, busybox = "arm64", filepath.Join(k.Root, "usr/bin/busybox")
	}
	if err := buildFor(ctx, arch, stage, "rollcall/tests/vm/guestinit"); err != nil {
		return err
	}
	if err := os.Rename(filepath.Join(stage, "guestinit"), filepath.Join(stage, "init")); err != nil {
		return err
	}
	if err := put("/bin/busybox", busybox); err != nil {
		return err
	}
	for _, dir := range []string{"etc", "tmp", Modules} {
		if err := os.MkdirAll(filepath.Join(stage, dir), 0o755); err != nil {
			return err
		}
	}
	hosts := "127.0.0.1 localhost\n"
	for n := 1; n <= MaxNumber; n++ {
		hosts += fmt.Sprintf("%s %s\n", address(n), name(n))
	}
	if err := os.WriteFile(filepath.Join(stage, "etc/hosts"), []byte(hosts), 0o644); err != nil {
		return err
	}
	for guestPath, hostPath := range files {
		if err := put(guestPath, hostPath); err != nil {
			return err
		}
	}
	return k.stageModules(ctx, filepath.Join(stage, Modules))
}

// moduleReaders maps the extension of a module's file to the command that prints it uncompressed.
var moduleReaders = map[string]string{".ko": "cat", ".xz": "xzcat", ".gz": "zcat", ".zst": "zstdcat"}

// stageModules decompresses the modules into dir, under names that sort in load order.
func (k *Kernel) stageModules(ctx context.Context, dir string) error {
	packed, err := k.modules(ctx)
	if err != nil {
		return err
	}
	for i, file := range packed {
		base, _, _ := strings.Cut(filepath.Base(file), ".ko")
		to := filepath.Join(dir, fmt.Sprintf("%02d-%s.ko", i, base))
		reader, ok := moduleReaders[filepath.Ext(file)]
		if !ok {
			return fmt.Errorf("module %s has an unknown compression format", file)
		}
		if _, err := command(ctx, "", "bash", "-euc", reader+` "$1" >"$2"`, "bash", file, to); err != nil {
			return err
		}
	}
	return nil
}

// Build builds commands of this Go module as static executables in dir.
func Build(ctx context.Context, dir string, packages ...string) error {
	return buildFor(ctx, runtime.GOARCH, dir, packages...)
}

func buildFor(ctx context.Context, arch, dir string, packages ...string) error {
	build := []string{"CGO_ENABLED=0", "GOARCH=" + arch, "go", "build", "-buildvcs=false", "-o", dir + "/"}
	_, err := command(ctx, "", "env", append(build, packages...)...)
	return err
}

// BuildTest builds the tests of a package as a static executable.
func BuildTest(ctx context.Context, file, pkg string) error {
	_, err := command(ctx, "", "env", "CGO_ENABLED=0", "go", "test", "-c", "-o", file, pkg)
	return err
}

// Node writes the boot files for the VMs of a virtual cluster to dir, which it creates. They are vmlinuz and node.img,
// an initramfs that contains rollcalld and runs the given script.
func (k *Kernel) Node(ctx context.Context, dir, script string) error {
	stage, err := os.MkdirTemp("", "rollcall-node-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(stage)
	kernel, err := os.ReadFile(k.Image())
	if err := errors.Join(err,
		os.MkdirAll(dir, 0o755),
		os.WriteFile(filepath.Join(dir, "vmlinuz"), kernel, 0o644),
		os.WriteFile(stage+"/service", []byte(script), 0o755),
		Build(ctx, stage, "rollcall/cmd/rollcalld"),
	); err != nil {
		return err
	}
	return k.Initramfs(ctx, filepath.Join(dir, "node.img"), Files{"/bin/rollcalld": stage + "/rollcalld", Service: stage + "/service"})
}
