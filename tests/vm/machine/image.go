package machine

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
)

// Open returns the kernel in an x86 image file, such as /boot/vmlinuz-RELEASE. It looks for lib/modules/RELEASE in the
// directories above the image. If there is none, the kernel must have all drivers built in.
func Open(image string) (*Kernel, error) {
	image, err := filepath.Abs(image)
	if err != nil {
		return nil, err
	}
	content, err := os.ReadFile(image)
	if err != nil {
		return nil, fmt.Errorf("read the kernel image: %w", err)
	}
	k := &Kernel{Release: releaseOf(content), image: image}
	if k.Release == "" {
		return nil, fmt.Errorf("%s is not an x86 Linux image: name a vmlinuz or bzImage file", image)
	}
	for dir := image; dir != "/"; {
		dir = filepath.Dir(dir)
		modules := filepath.Join(dir, "lib/modules", k.Release)
		if _, err := os.Stat(modules); err != nil {
			continue
		}
		if _, err := os.Stat(modules + "/modules.dep"); err != nil {
			return nil, fmt.Errorf("the modules in %s have no index: run `depmod --basedir %s %s`", modules, dir, k.Release)
		}
		k.Root = dir
		break
	}
	return k, nil
}

// releaseOf returns the release that an image's setup header names, or "" if there is no such header. Linux describes
// the header in Documentation/arch/x86/boot.rst.
func releaseOf(image []byte) string {
	const setup, magicAt, versionAt = 0x200, 0x202, 0x20e
	if len(image) < versionAt+2 || string(image[magicAt:magicAt+4]) != "HdrS" {
		return ""
	}
	at := setup + int(binary.LittleEndian.Uint16(image[versionAt:]))
	release, _, found := bytes.Cut(image[min(at, len(image)):], []byte(" "))
	if !found || at == setup {
		return ""
	}
	return string(release)
}
