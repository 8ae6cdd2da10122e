package vc

import (
	"context"
	"encoding/json"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"rollcall/cmd/internal/cli/command"
	"rollcall/tests/must"
	"rollcall/view/publish"
)

// migratingDaemon is an API server with one VM, db1, which begins on cn001. Each request for virtual clusters changes
// the VM as the test specifies.
type migratingDaemon struct {
	mu       sync.Mutex
	document publish.VirtualDocument
	requests []string // requests holds the kinds of the requests so far.
}

// vmChanges maps the kind of a request to its effect on the VM.
type vmChanges map[string]func(*publish.VirtualMachine)

func startMigratingDaemon(t *testing.T, changes vmChanges) (daemon *migratingDaemon, socket string) {
	t.Helper()
	daemon = &migratingDaemon{document: publish.VirtualDocument{
		Schema: publish.Schema, Hosts: []publish.VirtualHost{{Name: "cn001"}, {Name: "cn002"}},
		Clusters: []publish.VirtualCluster{{
			VirtualSpec: publish.VirtualSpec{Name: "db"},
			Machines:    []publish.VirtualMachine{{ID: 1, Name: "db1", Host: "cn001", State: publish.MachineRuns, Starts: 1}},
		}},
	}}
	socket = filepath.Join(t.TempDir(), "s")
	l, err := net.Listen("unix", socket)
	must.Do(t, err)
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		daemon.mu.Lock()
		defer daemon.mu.Unlock()
		var o publish.VirtualOrder
		if json.NewDecoder(r.Body).Decode(&o) != nil {
			_ = json.NewEncoder(w).Encode(daemon.document)
			return
		}
		daemon.requests = append(daemon.requests, o.Kind)
		if change := changes[o.Kind]; change != nil {
			change(&daemon.document.Clusters[0].Machines[0])
		}
		w.WriteHeader(http.StatusAccepted)
	})}
	go server.Serve(l)
	t.Cleanup(func() { server.Close() })
	return daemon, socket
}

func copying(m *publish.VirtualMachine) {
	m.Moving, m.Next, m.State, m.Ordered = true, "cn002", publish.MachineMigrates, 5
	m.Migration = &publish.Migration{
		Ordered: 5, From: "cn001", To: "cn002", Phase: publish.MigrationCopying,
		SentBytes: 300 << 20, RemainingBytes: 40 << 20, TotalBytes: 256 << 20, Rounds: 3, ThrottlePercent: 20,
	}
}

// ending returns a change that ends a migration with the VM on the given host.
func ending(host string, outcome publish.MigrationOutcome, why string) func(*publish.VirtualMachine) {
	return func(m *publish.VirtualMachine) {
		m.Moving, m.Host, m.State = false, host, publish.MachineRuns
		m.Migration = &publish.Migration{Ordered: 5, From: "cn001", To: "cn002", Outcome: outcome, Why: why}
	}
}

// TestMoveReportsOutcome checks the exit code and the message for each way in which a migration can end.
func TestMoveReportsOutcome(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		change func(*publish.VirtualMachine)
		code   int
		want   string
	}{
		"moved":                  {ending("cn002", publish.MigrationMoved, ""), command.ExitOK, "db1 is on cn002, and its guest was not restarted"},
		"moved by an older host": {func(m *publish.VirtualMachine) { m.Host = "cn002" }, command.ExitOK, "db1 is on cn002"},
		"refused":                {ending("cn001", publish.MigrationStayed, "no disk"), command.ExitError, "db1 stays on cn001: no disk"},
		"restarted at the target": {ending("cn002", publish.MigrationRestarted, "QEMU exited"),
			command.ExitGuestLost, "db1 did not keep running: it is restarted on cn002: QEMU exited"},
		"source crashed": {func(m *publish.VirtualMachine) { m.Host, m.Anew = "cn002", "cn001 left" },
			command.ExitGuestLost, "it was restarted on cn002: cn001 left"},
		"restarted at the source": {func(m *publish.VirtualMachine) { m.Starts, m.Anew = 2, "it exited" },
			command.ExitGuestLost, "it was restarted on cn001: it exited"},
		"stopped":               {func(m *publish.VirtualMachine) { m.Host, m.Stopped = "", true }, command.ExitGuestLost, "it was stopped"},
		"deleted and recreated": {func(m *publish.VirtualMachine) { m.ID, m.Host = 2, "cn002" }, command.ExitGuestLost, "it was deleted"},
		"waiting for its host": {func(m *publish.VirtualMachine) { m.Host, m.Why = "", "it waits" },
			command.ExitGuestLost, "cn001 no longer runs it: it waits"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			_, socket := startMigratingDaemon(t, vmChanges{"move": c.change})
			if r := invoke(t.Context(), socket, "vc", "move", "db1", "cn002"); r.Code != c.code || !strings.Contains(r.Stderr, c.want) {
				t.Errorf("exit %d: %s\nwant exit %d: %s", r.Code, r.Stderr, c.code, c.want)
			}
		})
	}
}

// TestMoveNamesLostDestination checks the reason for a migration that the cluster canceled without the source's report.
func TestMoveNamesLostDestination(t *testing.T) {
	t.Parallel()
	_, socket := startMigratingDaemon(t, nil)
	r := invoke(t.Context(), socket, "vc", "move", "db1", "cn003")
	if r.Code != command.ExitError || !strings.Contains(r.Stderr, "db1 stays on cn001: cn003 has left the view") {
		t.Errorf("exit %d: %s", r.Code, r.Stderr)
	}
}

// interruptingWriter collects a command's messages, and interrupts the command when it prints its first progress line.
type interruptingWriter struct {
	strings.Builder
	interrupt func()
}

func (w *interruptingWriter) Write(p []byte) (int, error) {
	if strings.Contains(string(p), "migrating from") {
		w.interrupt()
	}
	return w.Builder.Write(p)
}

// TestUnfinishedMigrationIsCanceled checks what Ctrl-C, --timeout and --cancel do to a running migration.
func TestUnfinishedMigrationIsCanceled(t *testing.T) {
	t.Parallel()
	const progress = "db1: migrating from cn001 to cn002: copying, 40 of 256 MiB left, 300 MiB sent, pass 3, guest slowed by 20%"
	stayed, moved := ending("cn001", publish.MigrationStayed, "it was canceled"), ending("cn002", publish.MigrationMoved, "")
	for name, c := range map[string]struct {
		args           string
		interrupt      bool
		onCancel       func(*publish.VirtualMachine)
		code           int
		requests, want string
	}{
		"move, Ctrl-C":   {"move db1 cn002", true, stayed, command.ExitError, "move cancel", "interrupted\ndb1 stays on cn001: it was canceled"},
		"move, timeout":  {"move db1 cn002 -t 2s", false, stayed, command.ExitTimeout, "move cancel", "db1 stays on cn001: it was canceled"},
		"move, too late": {"move db1 cn002", true, moved, command.ExitOK, "move cancel", "db1 is on cn002"},
		"drain, Ctrl-C":  {"drain cn001", true, stayed, command.ExitError, "drain undrain cancel", "the drain of cn001 is canceled"},
		"drain, timeout": {"drain cn001 -t 2s", false, stayed, command.ExitTimeout, "drain", "the drain of cn001 continues"},
		"--cancel, too late": {"move --cancel db", false, moved, command.ExitError, "cancel",
			"db1 stays on cn002: its migration from cn001 to that host is complete"},
		"--cancel": {"move --cancel db", false, stayed, command.ExitOK, "cancel", "db1 is on cn001"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			daemon, socket := startMigratingDaemon(t, vmChanges{"move": copying, "drain": copying, "cancel": c.onCancel})
			if strings.HasPrefix(name, "--cancel") {
				copying(&daemon.document.Clusters[0].Machines[0])
			}
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			out := &interruptingWriter{interrupt: func() {}}
			if c.interrupt {
				out.interrupt = cancel
			}
			env := command.Environment{Stdout: out, Stderr: out, Getenv: func(string) string { return "" }}
			code := command.Run(ctx, env, Commands, append([]string{"--socket", socket, "vc"}, strings.Fields(c.args)...))
			daemon.mu.Lock()
			defer daemon.mu.Unlock()
			requests := strings.Join(daemon.requests, " ")
			if code != c.code || requests != c.requests || !strings.Contains(out.String(), c.want) || !strings.Contains(out.String(), progress) {
				t.Errorf("exit %d after %q: %s\nwant exit %d after %q: %s", code, requests, out, c.code, c.requests, c.want)
			}
		})
	}
}

func TestLateReportOfSourceIsNoRestart(t *testing.T) {
	const reason = "it was started at the operator's request after a stop"
	v := newWatchedVM(&publish.VirtualMachine{Host: "cn001", State: publish.MachineRuns, Starts: 1, Anew: reason})
	v.now = &publish.VirtualMachine{
		Host: "cn002", State: publish.MachineMigrates, Starts: 1, Anew: reason, Migration: &publish.Migration{Phase: publish.MigrationHandover},
	}
	if why := v.whyLost(); why != "" {
		t.Errorf("the guest counts as lost: %s", why)
	}
}

func TestMoveWithoutHostFollowsTheMigration(t *testing.T) {
	t.Parallel()
	for want, change := range map[string]func(*publish.VirtualMachine){
		"db1 is on cn002":             ending("cn002", publish.MigrationMoved, ""),
		"db1 stays on cn001: no disk": ending("cn001", publish.MigrationStayed, "no disk"),
	} {
		_, socket := startMigratingDaemon(t, vmChanges{"move": change})
		if r := invoke(t.Context(), socket, "vc", "move", "db1"); !strings.Contains(r.Stderr, want) {
			t.Errorf("exit %d: %s\nwant: %s", r.Code, r.Stderr, want)
		}
	}
}
