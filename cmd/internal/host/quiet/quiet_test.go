package quiet

import (
	"bytes"
	"errors"
	"io"
	"net"
	"os"
	"runtime"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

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

func TestLongWorkCanBePreempted(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	timer := NewTimer(500 * time.Millisecond) // The monitor thread falls asleep meanwhile.
	defer timer.Close()
	<-timer.C
	AllowPreemption()
	var ran atomic.Bool
	go ran.Store(true)
	for began := time.Now(); !ran.Load(); {
		if time.Since(began) > 10*time.Second {
			t.Fatal("no other goroutine ran")
		}
	}
}

// blockingPair returns connected sockets whose descriptors lack O_NONBLOCK, as after a call of os.File.Fd. A read that
// blocks on them gives up after blockLimit.
func blockingPair(t *testing.T) (a, b net.Conn) {
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	must.Do(t, err)
	open := func(fd int) net.Conn {
		file, limit := os.NewFile(uintptr(fd), "socket"), unix.NsecToTimeval(blockLimit.Nanoseconds())
		defer file.Close()
		conn, err := net.FileConn(file)
		must.Do(t, errors.Join(err, unix.SetNonblock(fd, false), unix.SetsockoptTimeval(fd, unix.SOL_SOCKET, unix.SO_RCVTIMEO, &limit)))
		t.Cleanup(func() { conn.Close() })
		return conn
	}
	return open(fds[0]), open(fds[1])
}

const blockLimit = 20 * time.Second

func TestReaderNeverBlocksItsThread(t *testing.T) {
	conn, _ := blockingPair(t)
	began := time.Now()
	must.Do(t, conn.SetDeadline(began.Add(100*time.Millisecond)))
	if _, err := Reader(conn).Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) || time.Since(began) >= blockLimit {
		t.Errorf("reading an empty socket returned %v after %v", err, time.Since(began))
	}
}

func TestReaderReadsEverything(t *testing.T) {
	r, w := blockingPair(t)
	must.Do(t, r.SetReadDeadline(time.Now().Add(time.Minute)))
	sent := bytes.Repeat([]byte("1234567"), 1<<18) // This exceeds the socket's capacity.
	go func() {
		_, _ = w.Write(sent) // After an error, the reader gets too little.
		w.Close()
	}()
	got, err := io.ReadAll(Reader(r))
	if err != nil || !bytes.Equal(got, sent) {
		t.Errorf("read %d of %d bytes: %v", len(got), len(sent), err)
	}
}

func TestAfterFuncRunsUnlessStopped(t *testing.T) {
	AfterFunc(time.Hour, func() { t.Error("a stopped function ran") })()
	began, ended := make(chan struct{}), false
	stop := AfterFunc(time.Millisecond, func() {
		close(began)
		time.Sleep(10 * time.Millisecond)
		ended = true
	})
	<-began
	if stop(); !ended {
		t.Error("stop returned before the function did")
	}
}
