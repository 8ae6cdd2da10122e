package vmd

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"rollcall/cmd/internal/vmd/qemu"
	"rollcall/view/publish"
)

// driver runs machines in some way, and starts several at once. Each has a folder of its own, which is empty at first,
// and has what an earlier run left when it is started again.
type driver interface {
	// Start starts a machine, guarded. prepare makes what it boots and finds.
	Start(ctx context.Context, folder string, o *order) (running, error)
	// Guard sees that a machine reaches the network under its own addresses alone, and only while the host has the
	// right to run it. It may have been guarded before.
	Guard(o *order) error
	// Adopt finds what an earlier process started; nil where nothing runs.
	Adopt(ctx context.Context, folder string) (running, error)
	// Frames counts what a running machine sent, as a report tells it.
	Frames(id uint64) map[string]uint64
}

// order is what there is to know of a machine that should run.
type order struct {
	cluster *publish.HostedCluster
	machine *publish.VirtualMachine
	right   *publish.Right // nil: this host's kernel can not tell when it ends
}

// running is a machine that a driver started.
type running interface {
	Ended() <-chan struct{}          // closed when it does not run any more
	Said(ctx context.Context) string // what its console said last
	Kill() error                     // ends it and what is left of it
}

// machine is one that this host should run, or has not put away yet.
type machine struct {
	folder  string
	now     running        // nil: none
	right   *publish.Right // under which it was started
	report  publish.MachineReport
	retry   time.Time
	listens time.Time                  // to its console, the next time
	paused  *atomic.Pointer[time.Time] // since when that which runs is; nil: it is not
	full    string                     // why it stands still without an order
	lost    bool                       // it has ended, and nobody saw that
	leaves  *departure                 // its way to another host; nil: none
}

// How long a machine that ended waits until it is started again: longer each time, unless it ran well in between. In
// the end its host gives up on it, which another one may not.
const (
	retryFirst = time.Second
	retryLast  = time.Minute
	ranWell    = 5 * time.Minute
	startsMost = 8 // within some two minutes, in which bridges and shared folders may come
)

// How much of a machine's last words is told, in bytes: there may be many that run.
const (
	wordsMax     = 1000
	wordsRunning = 200
)

// start starts a machine, and reports why it cannot be. It finds the disk that it had, if no other host ran it since.
func (m *machine) start(ctx context.Context, d driver, o *order) {
	err := m.takeUp(o)
	if err == nil {
		err = os.Chtimes(filepath.Join(m.folder, rightFile), time.Time{}, time.Now())
	}
	if err == nil {
		m.now, err = d.Start(ctx, m.folder, o)
	}
	if qemu.Locked(err) { // that is no fault of the machine, nor of this host
		if m.report.State != publish.MachineWaits {
			m.report.State, m.report.Since = publish.MachineWaits, time.Now()
		}
		m.report.Why, m.retry = "the host that ran it before has its disk locked still", time.Now().Add(retryFirst)
		return
	}
	m.report.Starts++
	if err != nil {
		m.fails(err.Error())
		return
	}
	_ = m.startedAnew(m.whyAnew(o)) // it runs, whether or not that is known later
	m.report.State, m.report.Since, m.report.Why = publish.MachineRuns, time.Now(), ""
	m.listens = time.Now().Add(listenTime)
}

// takeUp makes the machine's folder one of this right. What is there from under another one stays, unless another host
// ran the machine since.
func (m *machine) takeUp(o *order) error {
	note, err := json.Marshal(o.right)
	if err != nil {
		return err
	}
	path := filepath.Join(m.folder, rightFile)
	if before, _ := os.ReadFile(path); !bytes.Equal(before, note) {
		if o.machine.Disk != "" {
			err = discardFolder(m.folder)
		}
		if err = errors.Join(err, makeFolder(m.folder)); err == nil {
			err = os.WriteFile(path, note, 0o600)
		}
	}
	if err == nil {
		m.right = o.right
	}
	return err
}

// rightFile in a machine's folder has the right under which it was started. Its time is that of the start. It is not
// there while this host does not look after the machine: others may run that meanwhile.
const rightFile = "right"

// adopt finds a machine that an earlier process started.
func (m *machine) adopt(ctx context.Context, d driver) (err error) {
	if m.now, err = d.Adopt(ctx, m.folder); err != nil {
		return err
	}
	m.lookBack()
	if m.now == nil {
		return m.end()
	}
	note, err := os.ReadFile(filepath.Join(m.folder, rightFile))
	if errors.Is(err, fs.ErrNotExist) { // it was on its way here, and this host had no right to run it yet
		return m.discard()
	}
	if err == nil {
		err = json.Unmarshal(note, &m.right)
	}
	var started fs.FileInfo
	if err == nil {
		started, err = os.Stat(filepath.Join(m.folder, rightFile))
	}
	if err != nil {
		return fmt.Errorf("adopt the machine in %s: %w", m.folder, err)
	}
	m.report.State, m.report.Since, m.report.Starts = publish.MachineRuns, started.ModTime(), 1
	return nil
}

// had reports whether it runs under another right, which is over: others may have run it since.
func (m *machine) had(other *publish.Right) bool {
	return (m.right == nil) != (other == nil) || m.right != nil && *m.right != *other
}

// ordered notes that the machine should run by this order. A new one has it tried anew.
func (m *machine) ordered(by uint64) {
	if m.now == nil && m.report.Ordered != by {
		m.report.Starts, m.report.GivenUp, m.retry = 0, false, time.Time{}
	}
	m.report.Ordered = by
}

// fails notes why a machine does not run, and when it is tried again.
func (m *machine) fails(why string) {
	if m.report.State == publish.MachineRuns && time.Since(m.report.Since) > ranWell {
		m.report.Starts = 1
	}
	m.report.State, m.report.Since, m.report.Why = publish.MachineFailed, time.Now(), why
	m.report.GivenUp = m.report.Starts >= startsMost
	m.retry = time.Now().Add(min(retryFirst<<min(m.report.Starts-1, 10), retryLast))
}

// look notices that a machine has ended.
func (m *machine) look(ctx context.Context) {
	if m.now == nil {
		return
	}
	select {
	case <-m.now.Ended():
	default:
		return
	}
	why := "it ended, and said nothing"
	if words := m.words(ctx, wordsMax); words != "" {
		why = "it ended; its last words: " + words
	}
	if err := m.now.Kill(); err != nil {
		why += "; " + err.Error()
	} else {
		m.now = nil
	}
	m.fails(why)
}

// end ends a machine, if it runs, and leaves its disk.
func (m *machine) end() error {
	if m.now != nil {
		if err := m.now.Kill(); err != nil {
			return fmt.Errorf("end the machine in %s: %w", m.folder, err)
		}
		m.now = nil
	}
	m.report, m.retry, m.leaves = publish.MachineReport{ID: m.report.ID}, time.Time{}, nil
	if err := os.Remove(filepath.Join(m.folder, rightFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("put a machine away: %w", err)
	}
	return nil
}

// discard ends a VM and removes its directory, but retains its disk.
func (m *machine) discard() error {
	if err := m.end(); err != nil {
		return err
	}
	return discardFolder(m.folder)
}

// remove ends a VM and deletes its directory, including the disk. It is only for VMs that no longer exist.
func (m *machine) remove() error {
	if err := m.end(); err != nil {
		return err
	}
	if err := os.RemoveAll(m.folder); err != nil {
		return fmt.Errorf("remove what is left of a machine: %w", err)
	}
	return nil
}

// makeFolder makes one that everybody may pass through, and nobody list: each machine is run by a user of its own.
func makeFolder(path string) error {
	return errors.Join(os.MkdirAll(path, 0o711), os.Chmod(path, 0o711)) // whatever umask says
}

// trialID is the number of a machine that only shows whether a kernel boots. No other has it.
const trialID = 0

// folderOf is where a machine's files are; its name is for people, its number for adoption.
func folderOf(dir, name string, id uint64) string {
	return filepath.Join(dir, fmt.Sprintf("%s.%d", name, id))
}

// anewFile in a machine's folder says why that was last started anew, for who looks after it next.
const anewFile = "anew"

// whyAnew is why a machine is started that ran before; empty: it did not.
func (m *machine) whyAnew(o *order) string {
	switch {
	case m.report.State == publish.MachineFailed:
		return m.report.Why
	case o.machine.Anew != "":
		return o.machine.Anew
	case m.lost:
		return "it had ended while rollcall-vmd did not run, as when this host was switched off"
	case o.machine.Ordered != 0:
		return "by order, after a stop"
	}
	return ""
}

// startedAnew notes why. Nobody has used the new console yet.
func (m *machine) startedAnew(why string) error {
	m.report.Anew, m.lost = why, false
	_ = os.Remove(filepath.Join(m.folder, usedFile))
	return os.WriteFile(filepath.Join(m.folder, anewFile), []byte(why), 0o600)
}

// lookBack finds out what is known of a machine's last start, and whether it has ended since, unseen.
func (m *machine) lookBack() {
	why, _ := os.ReadFile(filepath.Join(m.folder, anewFile))
	_, err := os.Stat(filepath.Join(m.folder, rightFile))
	m.lost = m.now == nil && !errors.Is(err, fs.ErrNotExist)
	if m.now != nil {
		m.report.Anew = string(why)
	}
}
