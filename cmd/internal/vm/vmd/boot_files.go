package vmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"path/filepath"

	"github.com/cavaliergopher/cpio"

	"rollcall/cmd/internal/vm/image"
	"rollcall/cmd/internal/vm/vmd/qemu"
)

// bootFiles holds what a VM boots from, independently of the driver. Relative paths refer to the VM's directory.
type bootFiles struct {
	kernel, initrd, command string // If kernel is empty, the disk's boot loader runs.
	// disk is a qcow2 file and seed is an ISO 9660 image. Both are empty if the VM has no image.
	disk, seed string
	// image and imageFormat are the values of the same fields of qemu.Options.
	image       string
	imageFormat image.Format
	directIO    bool // directIO is the value of qemu.Options.DirectIO.
}

// These files are in the VM's directory.
const (
	initrdFile = "initrd"
	diskFile   = "disk.qcow2"
	seedFile   = "seed.iso"
)

// prepareBootFiles creates the files that a VM boots from. images is the directory of the user's files. It blocks
// if the storage hangs, so it must run in callStorage.
func prepareBootFiles(ctx context.Context, vmDir, images string, a *assignment, network *siteNetwork, shared *sharedDisks) (*bootFiles, error) {
	c, m := a.cluster, a.spec
	addr, err := netip.ParsePrefix(m.Address)
	if err != nil {
		return nil, fmt.Errorf("address of %s: %w", m.Name, err)
	}
	files, err := guestFiles(c, m)
	if err != nil {
		return nil, err
	}
	p := &bootFiles{kernel: c.Kernel}
	if c.Kernel != "" {
		p.initrd, p.command = initrdFile, qemu.Address(m.Name, addr, network.gateway, network.nameservers...)+" "+c.Append
		if err := writeInitramfs(filepath.Join(vmDir, p.initrd), images, c.Initrd, addHosts(files, network.hosts)); err != nil {
			return nil, err
		}
	}
	if c.Image == "" {
		return p, retainDisk(vmDir) // The VM may have had an image before.
	}
	p.seed = seedFile
	withImages := *a
	withImages.images = images
	if p.disk, err = provideDisk(ctx, vmDir, &withImages, shared); err != nil {
		return nil, err
	}
	p.directIO = p.disk != diskFile && supportsDirectIO(p.disk)
	path := p.disk
	if path == diskFile {
		path = filepath.Join(vmDir, diskFile)
	}
	label, err := readLabel(path)
	if label != nil {
		p.image, err = label.convertDisk(ctx, path, images)
	}
	if p.image != "" {
		var base image.Image
		base, err = image.Inspect(p.image)
		p.imageFormat = base.Format
	}
	if err != nil {
		return nil, err
	}
	return p, writeSeed(filepath.Join(vmDir, p.seed), &seed{
		id: m.ID, firstVM: cmp.Or(label, &diskLabel{}).FirstVM, name: m.Name, addr: addr, siteNetwork: *network,
		files: files, images: images, userData: c.UserData, sshKeys: c.SSHKeys,
	})
}

// writeInitramfs writes the user's initrd, if there is one, followed by a cpio archive of files. The kernel unpacks
// concatenated archives in order, compressed or not, so these files replace any in the user's initrd.
func writeInitramfs(to, images, userInitrd string, files []guestFile) (err error) {
	out, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return fmt.Errorf("write initramfs: %w", err)
	}
	defer func() { err = errors.Join(err, out.Close()) }()
	if userInitrd != "" {
		in, err := image.Open(images, userInitrd)
		if err != nil {
			return fmt.Errorf("read initramfs: %w", err)
		}
		defer in.Close()
		n, err := io.Copy(out, in)
		if err != nil {
			return fmt.Errorf("write initramfs: %w", err)
		}
		// Each archive must start at a multiple of 4 bytes.
		if _, err := out.Write(make([]byte, -n&3)); err != nil {
			return fmt.Errorf("write initramfs: %w", err)
		}
	}
	archive := cpio.NewWriter(out)
	for _, f := range files {
		err := archive.WriteHeader(&cpio.Header{Name: f.path, Mode: f.mode, Size: int64(len(f.text))})
		if err == nil && f.text != "" {
			_, err = io.WriteString(archive, f.text)
		}
		if err != nil {
			return fmt.Errorf("write %s into initramfs: %w", f.path, err)
		}
	}
	return archive.Close()
}
