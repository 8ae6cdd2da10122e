package quiet

import (
	"bytes"
	"errors"
	"io"
	"os"
	"testing"
	"time"

	"rollcall/tests/must"
)

func TestTimerExpiresAfterEachReset(t *testing.T) {
	timer := NewTimer(time.Hour)
	defer timer.Close()
	for _, d := range []time.Duration{20 * time.Millisecond, 0, -time.Second, time.Millisecond} {
		start := time.Now()
		timer.Reset(d)
		select {
		case <-timer.C:
		case <-time.After(time.Minute):
			t.Fatalf("a timer of %v did not expire", d)
		}
		if took := time.Since(start); took < d {
			t.Errorf("a timer of %v expired after %v", d, took)
		}
	}
}

func TestStreamObeysDeadlinesAndTransfersEverything(t *testing.T) {
	r, w, err := os.Pipe()
	must.Do(t, err)
	defer r.Close()

	must.Do(t, r.SetReadDeadline(time.Now().Add(time.Millisecond)))
	if _, err := Wrap(r).Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("reading an empty pipe returned %v", err)
	}

	must.Do(t, r.SetReadDeadline(time.Now().Add(time.Minute)))
	sent := bytes.Repeat([]byte("1234567"), 1<<18) // This exceeds the pipe's capacity.
	go func() {
		_, _ = Wrap(w).Write(sent) // After an error, the reader gets too little.
		w.Close()
	}()
	got, err := io.ReadAll(Wrap(r))
	if err != nil || !bytes.Equal(got, sent) {
		t.Errorf("read %d of %d bytes: %v", len(got), len(sent), err)
	}
}
