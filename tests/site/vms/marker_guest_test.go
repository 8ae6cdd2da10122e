package vms

import (
	"bytes"
	"encoding/binary"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// A marker is a random word that a guest writes into its disk when it finds none there. It therefore identifies the
// data of a VM, without any help from Rollcall.

var markerPattern = regexp.MustCompile(`MARK([A-P]{8})`)

// markerGuest is a boot sector that writes a marker to the second sector, unless that has one. It powers off when
// its power button is pressed.
const markerGuest = "\x31\xc0\x8e\xd8\x8e\xc0\xfc" + // xor ax,ax; mov ds,ax; mov es,ax; cld
	"\xb8\x01\x02\xb9\x02\x00\x30\xf6\xbb\x00\x7e\xcd\x13" + // int 0x13: read sector 2 to 0x7e00
	"\x80\x3f\x00\x75\x29" + // cmp byte [bx],0; jne idle
	"\x52\x89\xdf" + // push dx; mov di,bx
	"\xb8MA\xab\xb8RK\xab" + // mov ax,"MA"; stosw; mov ax,"RK"; stosw
	"\x0f\x31\x66\x89\xc2\xb9\x08\x00" + // rdtsc; mov edx,eax; mov cx,8
	"\x88\xd0\x24\x0f\x04\x41\xaa" + // next: mov al,dl; and al,15; add al,'A'; stosb
	"\x66\xc1\xea\x04\xe2\xf3" + // shr edx,4; loop next
	"\x5a\xb8\x01\x03\xb9\x02\x00\xcd\x13" + // pop dx; int 0x13: write the sector
	obeyPowerButton // idle

// versionOffset is the position of the version in a markerImage.
const versionOffset = 4096

// markerImage returns an image with markerGuest. Images with different versions have different contents.
func markerImage(version int) []byte {
	image := make([]byte, 1<<20)
	copy(image, markerGuest)
	copy(image[510:], "\x55\xaa")
	copy(image[versionOffset:], strconv.Itoa(version))
	return image
}

// markerIn returns the marker in a disk file, or "" if there is none.
func markerIn(path string) string {
	data, _ := os.ReadFile(path)
	if found := markerPattern.FindSubmatch(data); found != nil {
		return string(found[1])
	}
	return ""
}

// backingFileOf returns the path of the image that the header of a qcow2 file names.
func backingFileOf(disk string) (string, error) {
	f, err := os.Open(disk)
	if err != nil {
		return "", err
	}
	defer f.Close()
	var header struct {
		Magic, Version uint32
		NameOffset     int64
		NameBytes      uint32
	}
	if err := binary.Read(f, binary.BigEndian, &header); err != nil {
		return "", err
	}
	name := make([]byte, header.NameBytes)
	_, err = f.ReadAt(name, header.NameOffset)
	return string(name), err
}

// imageVersionOf returns the version of the markerImage with which qemu-img would read a disk.
func imageVersionOf(disk string) (string, error) {
	path, err := backingFileOf(disk)
	if err != nil {
		return "", err
	}
	f, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer f.Close()
	version := make([]byte, 8)
	_, err = f.ReadAt(version, versionOffset)
	return string(bytes.TrimRight(version, "\x00")), err
}

// guestProcess is a running copy of a VM.
type guestProcess struct{ name, marker, pid, dir string }

// guestsBelow returns the processes of the VMs whose directories are below root.
func guestsBelow(root string) (guests []guestProcess) {
	processes, _ := os.ReadDir("/proc")
	for _, entry := range processes {
		p := "/proc/" + entry.Name()
		dir, _ := os.Readlink(p + "/cwd")
		if !strings.HasPrefix(dir, root+"/") {
			continue
		}
		line, _ := os.ReadFile(p + "/cmdline")
		args := strings.Split(string(line), "\x00")
		at := slices.Index(args, "-name")
		if at < 0 || args[at+1] == "try" {
			continue
		}
		g := guestProcess{name: args[at+1], pid: entry.Name(), dir: dir}
		files, _ := filepath.Glob(p + "/fd/*")
		for _, fd := range files {
			if path, _ := os.Readlink(fd); strings.Contains(path, ".qcow2") {
				g.marker = markerIn(fd)
			}
		}
		guests = append(guests, g)
	}
	return guests
}
