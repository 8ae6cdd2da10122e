package slurm

import (
	"encoding/json"
	"net"
	"net/http"
	"os"
	"testing"

	"rollcall/tests/must"
	"rollcall/view"
	"rollcall/view/publish"
)

// TestNodeThatReturnsWhileJobsArePreparedIsNotSetDown lets n1 return. n2 stays away, and n3 was already back from a
// reboot.
func TestNodeThatReturnsWhileJobsArePreparedIsNotSetDown(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	t.Setenv("PATH", dir)
	must.Do(t, os.WriteFile("squeue", []byte("#!/bin/sh\n"), 0o700))
	must.Do(t, os.WriteFile("scontrol", []byte("#!/bin/sh\necho $2 $3 >>calls"), 0o700))
	listener, err := net.Listen("unix", "api.sock")
	must.Do(t, err)
	later := document(true, map[string]view.State{"n1": view.Alive, "n2": view.Gone, "n3": view.Alive})
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { json.NewEncoder(w).Encode(later) })}
	go server.Serve(listener)
	defer server.Close()

	s := &Sync{Assessor: Assessor{Client: publish.NewClient("api.sock")}, Log: t.Logf}
	s.init()
	assessment := &Assessment{View: document(true, nil)}
	for name, state := range map[string]view.State{"n1": view.Gone, "n2": view.Gone, "n3": view.Alive} {
		assessment.Nodes = append(assessment.Nodes, JudgedNode{Node: Node{Name: name}, Member: name, MemberState: state, Verdict: SetDown})
	}
	err = s.apply(t.Context(), assessment, false)
	if calls, _ := os.ReadFile("calls"); err != nil || string(calls) != "NodeName=n[2-3] State=DOWN\n" {
		t.Errorf("got %q, %v", calls, err)
	}
}
