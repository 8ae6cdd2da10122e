package cluster

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"syscall"
)

const (
	// timesliceSysctl holds the SCHED_RR time slice in milliseconds. It applies to the whole host.
	timesliceSysctl = "/proc/sys/kernel/sched_rr_timeslice_ms"
	// timesliceRecord holds the host's own time slice while any run has shortened it, and is otherwise empty.
	timesliceRecord = "/run/rollcall-lab.timeslice"
)

// ShortenTimeslice sets the host's SCHED_RR time slice to 2 ms, so that the leader's daemon gets a CPU in time while
// other daemons load their BPF programs. The host gets its own value back once every process that has called
// ShortenTimeslice has called undo or has ended, even by SIGKILL.
func ShortenTimeslice() (undo func() error, err error) {
	if undo, err = override(timesliceSysctl, "2", timesliceRecord); err != nil {
		return nil, fmt.Errorf("shorten the SCHED_RR time slice: %w", err)
	}
	return undo, nil
}

// restoreScript waits for the end of its input. If no other run then has a lock on the record $1, which is open as
// descriptor 3, it copies the record to the setting $2.
const restoreScript = `trap '' HUP INT TERM
read -r _
flock --unlock 3
flock --exclusive --nonblock 3 && [ -s "$1" ] || exit 0
cat "$1" >"$2" && : >"$1"`

// override writes a value to the file of a setting, and starts a process that restores the setting. Runs that overlap
// share a lock on the file at recordPath, in which the first of them saves the original value.
func override(setting, value, recordPath string) (undo func() error, err error) {
	record, err := os.OpenFile(recordPath, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	defer record.Close() // The restoring process keeps the lock.
	if err := cmp.Or(syscall.Flock(int(record.Fd()), syscall.LOCK_SH), saveOriginal(setting, record)); err != nil {
		return nil, err
	}
	restore := exec.Command("sh", "-c", restoreScript, "restore", recordPath, setting)
	restore.ExtraFiles, restore.SysProcAttr = []*os.File{record}, &syscall.SysProcAttr{Setsid: true}
	input, err := restore.StdinPipe()
	if err == nil {
		err = restore.Start()
	}
	if err != nil {
		return nil, err
	}
	undo = func() error {
		if err := errors.Join(input.Close(), restore.Wait()); err != nil {
			return fmt.Errorf("restore %s from %s: %w", setting, recordPath, err)
		}
		return nil
	}
	if err := os.WriteFile(setting, []byte(value), 0); err != nil {
		return nil, errors.Join(err, undo())
	}
	return undo, nil
}

// saveOriginal copies a setting to an empty record. It reads the setting first, because another run changes the setting
// only after it has filled the record.
func saveOriginal(setting string, record *os.File) error {
	original, err := os.ReadFile(setting)
	if err != nil {
		return err
	}
	info, err := record.Stat()
	if err == nil && info.Size() == 0 {
		_, err = record.WriteAt(original, 0)
	}
	return err
}
