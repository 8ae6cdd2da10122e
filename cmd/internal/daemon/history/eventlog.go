// Package history records the events of a node and its cluster, in memory and on disk. It also tracks when each node
// joined and left.
//
// Only the leader that decided a view change knows the reason and the evidence, so other nodes complete their events by
// querying it. Read records.go first. recorder.go handles changes within a group, and reasons.go handles the epochs of
// a cluster with several groups.
package history

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"rollcall/cmd/internal/daemon/statedir"
	"rollcall/cmd/internal/daemon/wakeup"
	"rollcall/cmd/internal/host/disk"
	"rollcall/control/protocol"
	"rollcall/view/publish"
)

// eventsInMemoryMax is the maximum number of events in memory.
const eventsInMemoryMax = 1024

// eventLog stores the newest events. Event numbers increase monotonically, even across restarts of the daemon.
type eventLog struct {
	mu          sync.Mutex
	events      []publish.EventDocument // oldest first
	startNumber uint64                  // the number that precedes this daemon's first event
	last        uint64
	tried       map[uint64]int // the number of attempts to complete an event, by event number

	file    string                  // the path of the events file; empty if events are not saved
	cluster string                  // the name of the cluster
	unsaved []publish.EventDocument // the events that are not in the file yet
	stored  int                     // the number of lines in the file, at most; only load and flush use it
	more    wakeup.Signal           // raised when unsaved grows
}

func (l *eventLog) add(e publish.EventDocument) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.last++
	e.Number = l.last
	l.put(e)
	l.save(e)
}

// put appends an event that already has a number.
func (l *eventLog) put(e publish.EventDocument) {
	if len(l.events) == eventsInMemoryMax {
		// Copy, because readers hold slices of the old array.
		l.events = append(l.events[:0:0], l.events[eventsInMemoryMax/4:]...)
		maps.DeleteFunc(l.tried, func(number uint64, _ int) bool { return number < l.events[0].Number })
	}
	l.events = append(l.events, e)
}

// complete replaces the event that has the same number as e.
func (l *eventLog) complete(e publish.EventDocument) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if at, found := l.find(e.Number); found {
		l.events = slices.Clone(l.events) // Copy, because readers hold slices of the old array.
		l.events[at] = e
		l.save(e)
	}
}

// find returns the index at which an event number is or would be, and whether it is present.
func (l *eventLog) find(number uint64) (at int, found bool) {
	return slices.BinarySearchFunc(l.events, number, func(e publish.EventDocument, n uint64) int { return cmp.Compare(e.Number, n) })
}

// addTries adds more to the number of attempts to complete an event, and returns the total.
func (l *eventLog) addTries(number uint64, more int) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	if more > 0 && l.tried == nil {
		l.tried = map[uint64]int{}
	}
	if more > 0 {
		l.tried[number] += more
	}
	return l.tried[number]
}

// since returns the events after number. The caller must not modify them. If number has not been assigned yet, it comes
// from a previous daemon that ran before the clock was set back, and since returns all events.
func (l *eventLog) since(number uint64) []publish.EventDocument {
	l.mu.Lock()
	defer l.mu.Unlock()
	if number > l.last {
		number = 0
	}
	first, _ := l.find(number + 1)
	return l.events[first:len(l.events):len(l.events)]
}

// own returns the events since this daemon started.
func (l *eventLog) own() []publish.EventDocument { return l.since(l.startNumber) }

// installed returns the event for the installation of a view, or nil. The hash distinguishes views of different groups
// that have the same number.
func (l *eventLog) installed(instance uint32, number uint64, hash string) *publish.EventDocument {
	for _, e := range slices.Backward(l.since(0)) {
		if e.Kind == protocol.EventInstalled.String() && e.Instance == instance && e.To == number && e.Hash == hash {
			return &e
		}
	}
	return nil
}

// The events file contains one event per line, oldest first. An event that was completed later appears a second time. A
// partial line from a power failure is skipped.

// eventsMax is the size in bytes above which the file is rewritten with only the newest events, at most half that size.
const eventsMax = statedir.SizeMax / 2

// storedMax is the number of lines above which the file is rewritten too. No daemon loads the older events, and on a
// diskless node they would use memory.
const storedMax = 2 * eventsInMemoryMax

// storedEvent is one line of the events file. Its nanosecond times use the boot clock, so it is only loaded within the
// same boot and the same cluster.
type storedEvent struct {
	Boot    string `json:"boot"`
	Cluster string `json:"cluster"`
	publish.EventDocument
}

// load reads the events of previous daemons. Their last event number may be lost, for example on a diskless host.
// Numbering therefore resumes no lower than the current Unix time in milliseconds, which a previous daemon could only
// have passed by recording more than one event per millisecond.
func (l *eventLog) load(dir, cluster string, now time.Time) {
	l.file, l.cluster = filepath.Join(dir, statedir.EventsFile), cluster
	b, _ := statedir.Read(dir, statedir.EventsFile)
	boot := statedir.BootID()
	for line := range bytes.Lines(b) {
		l.stored++
		var e storedEvent
		if json.Unmarshal(line, &e) != nil || e.Number == 0 {
			continue
		}
		if at, found := l.find(e.Number); found {
			l.events[at] = e.EventDocument
		} else if e.Boot == boot && e.Cluster == cluster && e.Number > l.last {
			l.put(e.EventDocument)
		}
		l.last = max(l.last, e.Number)
	}
	l.last = max(l.last, uint64(now.UnixMilli()))
	l.startNumber = l.last
}

// save queues an event for writing. The caller must hold l.mu.
func (l *eventLog) save(e publish.EventDocument) {
	if l.file != "" {
		l.unsaved = append(l.unsaved, e)
		l.more.Raise()
	}
}

// runWriter writes queued events until ctx ends. It calls failed for the first error of a series. The caller must then
// flush the remaining events.
func (l *eventLog) runWriter(ctx context.Context, failed func(error)) {
	failing := false
	for {
		more := l.more.Changed()
		err := l.flush()
		if err != nil && !failing {
			failed(err)
		}
		failing = err != nil
		select {
		case <-more:
		case <-ctx.Done():
			return
		}
	}
}

func (l *eventLog) flush() error {
	l.mu.Lock()
	unsaved, all := l.unsaved, l.events
	l.unsaved = nil
	l.mu.Unlock()
	if len(unsaved) == 0 {
		return nil
	}
	info, err := os.Stat(l.file)
	stored := l.stored + len(unsaved)
	if err == nil && (info.Size() > eventsMax || stored > storedMax) {
		stored, err = len(all), disk.Replace(l.file, newest(l.lines(all), eventsMax/2), statedir.Mode)
	} else if err = disk.LeaveRoom(filepath.Dir(l.file)); err == nil {
		err = appendTo(l.file, l.lines(unsaved))
	}
	if err != nil {
		return fmt.Errorf("save events: %w", err)
	}
	l.stored = stored
	return nil
}

func (l *eventLog) lines(events []publish.EventDocument) []byte {
	var b bytes.Buffer
	out, boot := json.NewEncoder(&b), statedir.BootID()
	for _, e := range events {
		_ = out.Encode(storedEvent{boot, l.cluster, e}) // Encoding plain fields into a buffer cannot fail.
	}
	return b.Bytes()
}

// newest returns the last complete lines that fit in limit bytes.
func newest(lines []byte, limit int) []byte {
	if len(lines) <= limit {
		return lines
	}
	rest := lines[len(lines)-limit:]
	return rest[bytes.IndexByte(rest, '\n')+1:]
}

// appendTo appends lines to a file. If a power failure left a partial line, it starts a new line first.
func appendTo(file string, lines []byte) error {
	f, err := os.OpenFile(file, os.O_RDWR|os.O_APPEND|os.O_CREATE, statedir.Mode)
	if err != nil {
		return err
	}
	last := []byte{'\n'}
	if info, err := f.Stat(); err == nil && info.Size() > 0 {
		_, _ = f.ReadAt(last, info.Size()-1)
	}
	if last[0] != '\n' {
		lines = append([]byte{'\n'}, lines...)
	}
	_, err = f.Write(lines)
	return errors.Join(err, f.Close())
}
