package machine

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// What the host and the guest agree on.
const (
	Modules = "/modules"         // where the modules are, whose names begin with their turn
	Port    = "rollcall.command" // the name of the virtio port
	DiskKey = "RC_DISK"          // of the environment: the device with the system, if the machine has one
	Service = "/bin/service"     // what runs in place of the server at the port, if it is there
)

// Files are put into machines: path there, path here. They keep their permissions.
type Files map[string]string

// Initramfs writes an image with which machines of this kernel boot: busybox, modules, the guest and files.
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

// stage fills a directory with what belongs into the image, mostly links.
func (k *Kernel) stage(ctx context.Context, stage string, files Files) error {
	put := func(there, here string) error {
		to := filepath.Join(stage, there)
		if err := os.MkdirAll(filepath.Dir(to), 0o755); err != nil {
			return err
		}
		from, err := filepath.Abs(here)
		if err != nil {
			return err
		}
		return os.Symlink(from, to)
	}
	if err := Build(ctx, stage, "rollcall/tests/vm/guestinit"); err != nil {
		return err
	}
	if err := os.Rename(filepath.Join(stage, "guestinit"), filepath.Join(stage, "init")); err != nil {
		return err
	}
	if err := put("/bin/busybox", "/bin/busybox"); err != nil {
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
	for there, here := range files {
		if err := put(there, here); err != nil {
			return err
		}
	}
	return k.stageModules(ctx, filepath.Join(stage, Modules))
}

// stageModules unpacks modules, and names them so that their order is that of their names.
func (k *Kernel) stageModules(ctx context.Context, dir string) error {
	packed, err := k.modules(ctx)
	if err != nil {
		return err
	}
	for i, file := range packed {
		base, _, _ := strings.Cut(filepath.Base(file), ".ko")
		to := filepath.Join(dir, fmt.Sprintf("%02d-%s.ko", i, base))
		switch filepath.Ext(file) {
		case ".ko":
			err = os.Symlink(file, to)
		case ".xz":
			_, err = command(ctx, "", "bash", "-euc", `xz --decompress --stdout "$1" >"$2"`, "bash", file, to)
		default:
			err = fmt.Errorf("module %s is packed in a way that is not known", file)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// Build builds commands of this module into a directory, without a need for libraries.
func Build(ctx context.Context, dir string, packages ...string) error {
	_, err := command(ctx, "", "env", append([]string{"CGO_ENABLED=0", "go", "build", "-buildvcs=false", "-o", dir + "/"}, packages...)...)
	return err
}

// BuildTest builds the tests of a package into a file, likewise.
func BuildTest(ctx context.Context, file, pkg string) error {
	_, err := command(ctx, "", "env", "CGO_ENABLED=0", "go", "test", "-c", "-o", file, pkg)
	return err
}

// Node writes what the machines of a virtual cluster boot into a new folder: vmlinuz, and node.img, a file system with
// the daemon and a script that runs it.
func (k *Kernel) Node(ctx context.Context, folder, script string) error {
	stage, err := os.MkdirTemp("", "rollcall-node-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(stage)
	kernel, err := os.ReadFile(k.Image())
	if err := errors.Join(err,
		os.MkdirAll(folder, 0o755),
		os.WriteFile(filepath.Join(folder, "vmlinuz"), kernel, 0o644),
		os.WriteFile(stage+"/service", []byte(script), 0o755),
		Build(ctx, stage, "rollcall/cmd/rollcalld"),
	); err != nil {
		return err
	}
	return k.Initramfs(ctx, filepath.Join(folder, "node.img"), Files{"/bin/rollcalld": stage + "/rollcalld", Service: stage + "/service"})
}
