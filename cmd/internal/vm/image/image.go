// Package image validates the files that a VM boots from: disk images, kernels and cloud-init user data.
package image

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"go.yaml.in/yaml/v3"

	"rollcall/cmd/internal/host/textfile"
)

// Image describes a disk image.
type Image struct {
	Format Format
	Size   uint64 // Size is the virtual size of the disk in bytes.
	Boots  bool   // Boots is false if the image is known to have no boot loader. Only raw images are checked.
}

// backingMax is the longest name of a backing file that the qcow2 format allows, in bytes.
const backingMax = 1023

// Backing returns the name of the image on which a qcow2 disk depends, or "" if there is none, and the disk's size.
func Backing(path string) (name string, size uint64, _ error) {
	head, _, err := readHead(path, headSectors)
	if err != nil {
		return "", 0, err
	}
	name, size = parseBacking(head)
	return name, size, nil
}

// headSectors covers the first cluster of a disk that qemu-img has created, which contains the backing file's name.
const headSectors = 128

// parseBacking reads the header of a qcow2 file, which has the offset of the name at byte 8 and its length at byte 16.
func parseBacking(head []byte) (name string, size uint64) {
	if len(head) < sector || string(head[:4]) != "QFI\xfb" {
		return "", 0
	}
	at, length := binary.BigEndian.Uint64(head[8:]), uint64(binary.BigEndian.Uint32(head[16:]))
	if at > 0 && at < uint64(len(head)) && length <= min(backingMax, uint64(len(head))-at) {
		name = string(head[at : at+length])
	}
	return name, binary.BigEndian.Uint64(head[24:])
}

// Format is QEMU's name for an image format.
type Format string

// These are the supported formats.
const (
	QCOW2 Format = "qcow2"
	Raw   Format = "raw"
)

// sector is the size of a disk sector in bytes.
const sector = 512

// readHead returns the first sectors of a file, padded with zeros if the file is shorter, and the size of the file.
func readHead(path string, sectors int) (first []byte, size int64, err error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, 0, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, 0, err
	}
	first = make([]byte, sectors*sector)
	if _, err := io.ReadFull(f, first); err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
		return nil, 0, fmt.Errorf("read %s: %w", path, err)
	}
	return first, info.Size(), nil
}

// CheckKernel returns an error unless QEMU can boot the file directly. It accepts ELF files, and files with the header
// of the Linux x86 boot protocol (x86/boot in the kernel's documentation).
func CheckKernel(path string) error {
	first, _, err := readHead(path, 2)
	if err == nil && string(first[0x202:0x206]) != "HdrS" && string(first[:4]) != "\x7fELF" {
		err = fmt.Errorf("%s is not a kernel: use a file like /boot/vmlinuz from a Linux distribution", path)
	}
	return err
}

// Inspect determines the format and size of a disk image from its first sector.
func Inspect(path string) (Image, error) {
	first, size, err := readHead(path, 1)
	if err != nil {
		return Image{}, err
	}
	// A qcow2 header starts with this magic number and has the virtual size at offset 24 (docs/interop/qcow2 in QEMU).
	if string(first[:4]) == "QFI\xfb" {
		return Image{QCOW2, binary.BigEndian.Uint64(first[24:]), true}, nil
	}
	if size == 0 || size%sector != 0 {
		return Image{}, fmt.Errorf("%s is not a qcow2 or raw disk image: convert other formats with qemu-img convert", path)
	}
	return Image{Raw, uint64(size), first[510] == 0x55 && first[511] == 0xaa}, nil
}

// UserDataMax is the maximum size of cloud-init user data in bytes.
const UserDataMax = 1 << 20

// cloud-init recognizes the kind of user data by its first line, and ignores data of an unknown kind.
const (
	cloudConfig  = "#cloud-config"
	cloudArchive = "#cloud-config-archive" // cloudArchive introduces a list of parts.
	cloudPatch   = "#cloud-config-jsonp"   // cloudPatch introduces a list of JSON patches.
)

var userDataKinds = []string{cloudConfig, "#!", "#include", "#cloud-boothook", "#part-handler", "## template: jinja"}

// UserData reads a cloud-init user data file as Open does. It returns an error if cloud-init would ignore the contents.
func UserData(images, path string) ([]byte, error) {
	f, err := Open(images, path)
	if err != nil {
		return nil, fmt.Errorf("read user data: %w", err)
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, UserDataMax+1))
	if err == nil && len(text) > UserDataMax {
		err = fmt.Errorf("%s is larger than %d bytes", path, UserDataMax)
	}
	if err != nil {
		return nil, fmt.Errorf("read user data: %w", err)
	}
	text = textfile.Decode(text) // cloud-init expects UTF-8 without a byte order mark.
	if err := checkUserData(text); err != nil {
		return nil, fmt.Errorf("user data %s: %w", path, err)
	}
	return text, nil
}

// checkUserData returns an error if cloud-init would ignore the text, which may be compressed with gzip.
func checkUserData(text []byte) error {
	if z, err := gzip.NewReader(bytes.NewReader(text)); err == nil {
		if text, err = io.ReadAll(io.LimitReader(z, UserDataMax)); err != nil {
			return fmt.Errorf("decompress: %w", err)
		}
	}
	head := strings.ToLower(string(text[:min(len(text), 4096)]))
	if strings.Contains(head, "mime-version:") { // Each part of a MIME message declares its own kind.
		return nil
	}
	head = strings.TrimSpace(head)
	if head == "" {
		return nil
	}
	for _, kind := range userDataKinds {
		if !strings.HasPrefix(head, kind) {
			continue
		}
		if kind == cloudConfig {
			return checkYAML(text, !strings.HasPrefix(head, cloudArchive) && !strings.HasPrefix(head, cloudPatch))
		}
		return nil
	}
	return fmt.Errorf("cloud-init would ignore it: its first line must be %s, or begin with #! for a script", cloudConfig)
}

// checkYAML returns an error unless text is a single YAML document. If wantMapping is set, the document must be a
// mapping or empty.
func checkYAML(text []byte, wantMapping bool) error {
	var document yaml.Node
	d := yaml.NewDecoder(bytes.NewReader(text))
	if err := d.Decode(&document); errors.Is(err, io.EOF) {
		return nil // The text has only comments.
	} else if err != nil {
		return fmt.Errorf("cloud-init would ignore it: %w", err)
	}
	if err := d.Decode(new(yaml.Node)); !errors.Is(err, io.EOF) {
		return errors.New("cloud-init would ignore it: it has more than one document")
	}
	if kind := document.Content[0].Kind; wantMapping && kind != yaml.MappingNode && document.Content[0].Tag != "!!null" {
		return errors.New("cloud-init would ignore it: the first line must be followed by keys, such as packages: [git]")
	}
	return nil
}
