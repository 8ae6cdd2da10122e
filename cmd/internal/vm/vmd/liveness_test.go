package vmd

import (
	"encoding/json"
	"errors"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"rollcall/cmd/internal/vm/vmhost"
	"rollcall/tests/must"
	"rollcall/view/publish"
)

func TestStartNeedsCurrentAssignment(t *testing.T) {
	socket := filepath.Join(t.TempDir(), "s")
	rec := &reconciler{client: publish.NewClient(socket)}
	expect := func(what string, id uint64, want error) {
		t.Helper()
		if err := rec.confirmAssignment(t.Context(), id); !errors.Is(err, want) {
			t.Errorf("%s: %v, want %v", what, err, want)
		}
	}
	rec.liveness.beat()
	expect("rollcalld is down", 8, nil)
	rec.liveness.last.Store(new(time.Now().Add(-2 * vmhost.HungAfter)))
	expect("rollcalld is down, and the loop hangs", 8, errUnconfirmed)
	rec.liveness.beat()
	expect("rollcalld is down, and the loop has hung", 8, errUnconfirmed)

	l, err := net.Listen("unix", socket)
	must.Do(t, err)
	daemon := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(publish.HostedDocument{Schema: publish.Schema, Valid: true, Clusters: []publish.HostedCluster{*twoVMCluster()}})
	})}
	defer daemon.Close()
	go func() { _ = daemon.Serve(l) }()
	expect("the VM is still assigned", 8, nil)
	expect("the VM has been given away", 7, errUnconfirmed)
}

func TestLoopFeedsWatchdog(t *testing.T) {
	socket := filepath.Join(t.TempDir(), "s")
	systemd, err := net.ListenPacket("unixgram", socket)
	must.Do(t, err)
	defer systemd.Close()
	t.Setenv("NOTIFY_SOCKET", socket)
	startStorageHost(t, sharedAt(t, "n1", t.TempDir()))
	must.Do(t, systemd.SetReadDeadline(time.Now().Add(time.Minute)))
	message := make([]byte, 100)
	if n, _, err := systemd.ReadFrom(message); err != nil || string(message[:n]) != "WATCHDOG=1" {
		t.Errorf("systemd received %q, %v", message[:n], err)
	}
}

func TestHungImageDirectoryIsReportedWithoutSharedStorage(t *testing.T) {
	rec := newTestReconciler(t, t.TempDir(), &fakeDriver{})
	rec.images = t.TempDir()
	hang, began := make(chan struct{}), make(chan struct{})
	go func() {
		_, _ = callStorage(t.Context(), "probe "+rec.dir, func() (bool, error) { close(began); <-hang; return true, nil })
	}()
	<-began
	if r := rec.probeStorage(t.Context(), 10*time.Millisecond); !strings.Contains(r.Problem, rec.images+" does not answer") {
		t.Errorf("during the hang: %+v", r)
	}
	close(hang)
	if r := rec.probeStorage(t.Context(), time.Minute); r.Problem != "" {
		t.Errorf("after the hang: %+v", r)
	}
}
