package vms

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// A marker is a random word that a guest writes into its disk when it finds none there. It therefore identifies the
// data of a VM, without any help from Rollcall.

var markerPattern = regexp.MustCompile(`MARK([A-P]{8})`)

// markerGuest is a boot sector that writes a marker to the second sector, unless that has one. It obeys the power
// button.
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

// markerImage returns an image with markerGuest. Images with different versions have different contents.
func markerImage(version int) []byte {
	image := make([]byte, 1<<20)
	copy(image, markerGuest)
	copy(image[510:], "\x55\xaa")
	copy(image[4096:], strconv.Itoa(version))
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

// guestProcess is a running copy of a VM.
type guestProcess struct{ name, marker, pid, dir string }

// guestsBelow returns the processes of the VMs whose directories are below root.
func guestsBelow(root string) (guests []guestProcess) {
	processes, _ := filepath.Glob("/proc/[0-9]*")
	for _, p := range processes {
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
		g := guestProcess{name: args[at+1], pid: filepath.Base(p), dir: dir}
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

// standInName is the name under which the test binary acts as QEMU with markerGuest, at a fraction of the CPU time.
const standInName = "qemu-system-x86_64"

// runStandIn locks and marks the disk, and then answers on the monitor socket. It cannot migrate.
func runStandIn(args []string) error {
	for _, arg := range args {
		var drive struct {
			Driver string
			File   struct{ Filename string }
		}
		if json.Unmarshal([]byte(arg), &drive) == nil && drive.Driver == "qcow2" {
			if err := lockAndMark(drive.File.Filename); err != nil {
				return err
			}
		}
	}
	const monitorFD = 3
	monitor, err := net.FileListener(os.NewFile(monitorFD, "monitor"))
	for err == nil {
		var conn net.Conn
		if conn, err = monitor.Accept(); err == nil {
			serveMonitor(conn)
		}
	}
	return err
}

// lockAndMark leaves the disk open and locked.
func lockAndMark(path string) error {
	fd, err := unix.Open(path, unix.O_RDWR|unix.O_APPEND, 0)
	if err != nil {
		return err
	}
	if unix.FcntlFlock(uintptr(fd), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_WRLCK, Start: 101, Len: 1}) != nil {
		return fmt.Errorf(`%s: Failed to get "write" lock`, path)
	}
	if markerIn(path) == "" {
		_, err = unix.Write(fd, bytes.Map(func(r rune) rune {
			if r == '?' {
				return 'A' + rand.Int32N(16)
			}
			return r
		}, []byte("MARK????????")))
	}
	return err
}

func serveMonitor(conn io.ReadWriteCloser) {
	defer conn.Close()
	type object = map[string]any
	answers := object{
		"qmp_capabilities": object{}, "set-action": object{}, "system_powerdown": object{},
		"query-status": object{"status": "running", "running": true}, "ringbuf-read": "",
	}
	for in, out := json.NewDecoder(conn), json.NewEncoder(conn); ; {
		var command struct {
			Execute string
			ID      uint64
		}
		if in.Decode(&command) != nil {
			return
		}
		answer := object{"id": command.ID, "error": object{"desc": "the stand-in lacks this command"}}
		if result, known := answers[command.Execute]; known {
			answer = object{"id": command.ID, "return": result}
		}
		_ = out.Encode(answer) // The next read notices a closed connection.
		if command.Execute == "system_powerdown" {
			os.Exit(0)
		}
	}
}
