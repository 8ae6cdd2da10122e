package vms

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"slices"

	"golang.org/x/sys/unix"
)

// standInName is the name under which the test binary acts as QEMU with markerGuest, at a fraction of the CPU time.
const standInName = "qemu-system-x86_64"

// QEMU inherits these file descriptors.
const (
	monitorFD  = 3
	incomingFD = 6
)

// standInState is what the stand-in sends in a live migration.
const standInState = "the state of the guest"

// standIn is a VM that only locks and marks its disk. It obeys its power button, and can be live-migrated.
type standIn struct {
	disk        *os.File // disk is nil if the VM has none.
	memoryBytes uint64
	status      string   // status is the run state, as query-status reports it.
	migration   string   // migration is the status of the last migration, or empty.
	passed      *os.File // passed is the file that the monitor has received last.
}

// runStandIn opens the disk as QEMU would, and then answers on the monitor socket.
func runStandIn(args []string) error {
	vm := &standIn{status: "running"}
	if slices.Contains(args, "--version") {
		fmt.Println("QEMU emulator version 10.0.0")
		os.Exit(0)
	}
	for i, arg := range args {
		if arg == "-m" {
			_, _ = fmt.Sscan(args[i+1], &vm.memoryBytes) // The size is in MiB. It only matters to a migration.
			vm.memoryBytes <<= 20
		}
		if err := vm.openDisk(arg); err != nil {
			return err
		}
	}
	if slices.Contains(args, "-incoming") {
		vm.status = "inmigrate"
	} else if err := vm.lockAndMark(); err != nil {
		return err
	}
	monitor, err := net.FileListener(os.NewFile(monitorFD, "monitor"))
	for err == nil {
		var conn net.Conn
		if conn, err = monitor.Accept(); err == nil {
			vm.serve(conn.(*net.UnixConn))
		}
	}
	return err
}

// openDisk opens the disk if arg describes it. It fails if the VM's user cannot read the disk's image.
func (vm *standIn) openDisk(arg string) (err error) {
	type file struct{ Filename string }
	var drive struct {
		Driver  string
		File    file
		Backing struct{ File file }
	}
	if json.Unmarshal([]byte(arg), &drive) != nil || drive.Driver != "qcow2" {
		return nil
	}
	named, err := backingFileOf(drive.File.Filename)
	if err != nil {
		return err
	}
	if err := unix.Access(cmp.Or(drive.Backing.File.Filename, named), unix.R_OK); err != nil {
		return fmt.Errorf("open the backing file of %s: %w", drive.File.Filename, err)
	}
	vm.disk, err = os.OpenFile(drive.File.Filename, os.O_RDWR|os.O_APPEND, 0)
	return err
}

// lock changes the lock that QEMU holds on a disk to which it may write.
func (vm *standIn) lock(kind int16) error {
	if vm.disk != nil && unix.FcntlFlock(vm.disk.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: kind, Start: 101, Len: 1}) != nil {
		return fmt.Errorf(`%s: Failed to get "write" lock`, vm.disk.Name())
	}
	return nil
}

func (vm *standIn) lockAndMark() error {
	if err := vm.lock(unix.F_WRLCK); err != nil || vm.disk == nil || markerIn(vm.disk.Name()) != "" {
		return err
	}
	marker := []byte("MARK")
	for range 8 {
		marker = append(marker, byte('A'+rand.IntN(16)))
	}
	_, err := vm.disk.Write(marker)
	return err
}

// monitorReader reads commands, and stores the files that accompany them.
type monitorReader struct {
	conn *net.UnixConn
	vm   *standIn
}

func (r monitorReader) Read(b []byte) (int, error) {
	control := make([]byte, unix.CmsgSpace(4))
	n, controlBytes, _, _, err := r.conn.ReadMsgUnix(b, control)
	messages, _ := unix.ParseSocketControlMessage(control[:controlBytes])
	for _, m := range messages {
		if fds, _ := unix.ParseUnixRights(&m); len(fds) > 0 {
			r.vm.passed = os.NewFile(uintptr(fds[0]), "passed")
		}
	}
	if n <= 0 {
		return 0, cmp.Or(err, io.EOF)
	}
	return n, err
}

type object = map[string]any

func (vm *standIn) serve(conn *net.UnixConn) {
	defer conn.Close()
	for in, out := json.NewDecoder(monitorReader{conn, vm}), json.NewEncoder(conn); ; {
		var command struct {
			Execute string
			ID      uint64
		}
		if in.Decode(&command) != nil {
			return
		}
		result, event, err := vm.execute(command.Execute)
		answer := object{"id": command.ID, "return": result}
		if err != nil {
			answer = object{"id": command.ID, "error": object{"desc": err.Error()}}
		}
		_ = out.Encode(answer) // The next read notices a closed connection.
		if event != "" && err == nil {
			_ = out.Encode(object{"event": event})
		}
	}
}

// execute runs a QMP command, and returns its result and the event that follows it, if any.
func (vm *standIn) execute(command string) (result any, event string, err error) {
	answers := object{
		"query-status":              object{"status": vm.status, "running": vm.status == "running"},
		"query-migrate":             object{"status": vm.migration},
		"query-memory-size-summary": object{"base-memory": vm.memoryBytes},
		"query-version":             object{"qemu": object{"major": 10}},
		"query-cpus-fast":           []object{{}},
		"qom-get":                   "pc-q35-10.0-machine",
		"ringbuf-read":              "",
	}
	switch command {
	case "qmp_capabilities", "set-action", "getfd", "query-kvm", "query-cpu-model-expansion", "announce-self",
		"migrate-set-capabilities", "migrate-set-parameters", "migrate_cancel":
	case "system_powerdown":
		vm.status, event = "shutdown", "SHUTDOWN"
	case "migrate":
		_, err = vm.passed.WriteString(standInState)
		err = errors.Join(err, vm.passed.Close(), vm.lock(unix.F_UNLCK))
		vm.status, vm.migration, event = "postmigrate", "completed", "STOP"
	case "migrate-incoming":
		if _, err = io.ReadFull(os.NewFile(incomingFD, "incoming"), []byte(standInState)); err == nil {
			vm.status, vm.migration = "paused", "completed"
		}
	case "cont":
		if err = vm.lock(unix.F_WRLCK); err == nil {
			vm.status, event = "running", "RESUME"
		}
	default:
		if answer, isKnown := answers[command]; isKnown {
			return answer, "", nil
		}
		err = errors.New("the stand-in lacks this command")
	}
	return object{}, event, err
}
