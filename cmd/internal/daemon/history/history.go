// Package history keeps what happened to a node and its cluster, in memory and on disk, and asks the daemons that
// decided something why they did.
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
	"rollcall/cmd/internal/disk"
	"rollcall/control"
	"rollcall/view/publish"
)

// historyMax is how many events are kept.
const historyMax = 1024

// history keeps the newest events. Their numbers only grow, from one daemon of the host to the next.
type history struct {
	mu     sync.Mutex
	events []publish.EventDocument // the oldest first
	begun  uint64                  // the number before the first of this daemon
	last   uint64
	tried  map[uint64]int // how often others were asked for more of an event, by its number

	file    string                  // where the next daemon finds them; empty: nowhere
	cluster string                  // whose they are
	unsaved []publish.EventDocument // not in it yet
	more    publish.Signal          // something is to be saved
}

func (h *history) add(e publish.EventDocument) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.last++
	e.Number = h.last
	h.put(e)
	h.save(e)
}

// put adds a record that has its number.
func (h *history) put(e publish.EventDocument) {
	if len(h.events) == historyMax {
		h.events = append(h.events[:0:0], h.events[historyMax/4:]...) // readers hold slices of the old array
		maps.DeleteFunc(h.tried, func(number uint64, _ int) bool { return number < h.events[0].Number })
	}
	h.events = append(h.events, e)
}

// complete puts a record in the place of the one with its number.
func (h *history) complete(e publish.EventDocument) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if at, there := h.find(e.Number); there {
		h.events = slices.Clone(h.events) // readers hold slices of the old array
		h.events[at] = e
		h.save(e)
	}
}

// find is where an event is, or would be, by its number.
func (h *history) find(number uint64) (at int, there bool) {
	return slices.BinarySearchFunc(h.events, number, func(e publish.EventDocument, n uint64) int { return cmp.Compare(e.Number, n) })
}

// tries counts how often others were asked for more of an event.
func (h *history) tries(number uint64, more int) int {
	h.mu.Lock()
	defer h.mu.Unlock()
	if more > 0 && h.tried == nil {
		h.tried = map[uint64]int{}
	}
	if more > 0 {
		h.tried[number] += more
	}
	return h.tried[number]
}

// since returns the events with higher numbers, which nobody changes. All are news to who names a number that was not
// given yet: it is of an earlier daemon, before the host's clock was set back.
func (h *history) since(number uint64) []publish.EventDocument {
	h.mu.Lock()
	defer h.mu.Unlock()
	if number > h.last {
		number = 0
	}
	first, _ := h.find(number + 1)
	return h.events[first:len(h.events):len(h.events)]
}

// own returns the events since this daemon began.
func (h *history) own() []publish.EventDocument { return h.since(h.begun) }

// installed returns the record of a view, which its hash tells from that of any other group; nil: there is none.
func (h *history) installed(instance uint32, number uint64, hash string) *publish.EventDocument {
	for _, e := range slices.Backward(h.since(0)) {
		if e.Kind == control.EventInstalled.String() && e.Instance == instance && e.To == number && e.Hash == hash {
			return &e
		}
	}
	return nil
}

// The file of events has one a line, the oldest first. One that was completed later is there again. What a power cut
// leaves of a line is passed over.

// eventsMax is how many bytes the file may have before it is written anew, with the newest half.
const eventsMax = statedir.SizeMax / 2

// keptEvent is a line of it. Its times in ns are of one boot: it is told no longer than that, nor in another cluster.
type keptEvent struct {
	Boot    string `json:"boot"`
	Cluster string `json:"cluster"`
	publish.EventDocument
}

// begin goes on where the daemons before this one ended. Their last number may be lost, as on a host without a disk:
// so the first is higher than they can have come to since they began, one for each millisecond.
func (h *history) begin(dir, cluster string, now time.Time) {
	h.file, h.cluster = filepath.Join(dir, statedir.EventsFile), cluster
	b, _ := statedir.Read(dir, statedir.EventsFile)
	boot := statedir.BootID()
	for line := range bytes.Lines(b) {
		var e keptEvent
		if json.Unmarshal(line, &e) != nil || e.Number == 0 {
			continue
		}
		if at, there := h.find(e.Number); there {
			h.events[at] = e.EventDocument
		} else if e.Boot == boot && e.Cluster == cluster && e.Number > h.last {
			h.put(e.EventDocument)
		}
		h.last = max(h.last, e.Number)
	}
	h.last = max(h.last, uint64(now.UnixMilli()))
	h.begun = h.last
}

// NodeThatLeft returns the name of the node that left the cluster at the given time, according to the events stored in
// dir. It returns "" if no stored event shows that.
func NodeThatLeft(dir string, at time.Time) string {
	b, _ := statedir.Read(dir, statedir.EventsFile)
	for line := range bytes.Lines(b) {
		var e keptEvent
		if json.Unmarshal(line, &e) == nil && e.Kind == control.EventLeft.String() && e.At.Sub(at).Abs() < time.Minute {
			return e.Node
		}
	}
	return ""
}

// save has a record written soon.
func (h *history) save(e publish.EventDocument) {
	if h.file != "" {
		h.unsaved = append(h.unsaved, e)
		h.more.Raise()
	}
}

// keep writes what is to be saved until ctx ends; flush has the rest.
func (h *history) keep(ctx context.Context, failed func(error)) {
	failing := false
	for {
		more := h.more.Changed()
		err := h.flush()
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

func (h *history) flush() error {
	h.mu.Lock()
	unsaved, all := h.unsaved, h.events
	h.unsaved = nil
	h.mu.Unlock()
	if len(unsaved) == 0 {
		return nil
	}
	info, err := os.Stat(h.file)
	if err == nil && info.Size() > eventsMax {
		err = disk.Replace(h.file, newest(h.lines(all), eventsMax/2), statedir.Mode)
	} else if err = disk.LeaveRoom(filepath.Dir(h.file)); err == nil {
		err = appendTo(h.file, h.lines(unsaved))
	}
	if err != nil {
		return fmt.Errorf("save events: %w", err)
	}
	return nil
}

func (h *history) lines(events []publish.EventDocument) []byte {
	var b bytes.Buffer
	out, boot := json.NewEncoder(&b), statedir.BootID()
	for _, e := range events {
		_ = out.Encode(keptEvent{boot, h.cluster, e}) // into memory, of plain fields
	}
	return b.Bytes()
}

// newest is what fits of the last lines.
func newest(lines []byte, most int) []byte {
	if len(lines) <= most {
		return lines
	}
	rest := lines[len(lines)-most:]
	return rest[bytes.IndexByte(rest, '\n')+1:]
}

// appendTo begins a new line where a power cut left half of one.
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
