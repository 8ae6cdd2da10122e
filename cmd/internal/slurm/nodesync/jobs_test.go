package nodesync

import (
	"encoding/json"
	"net"
	"net/http"
	"os"
	"testing"
	"testing/synctest"

	"rollcall/tests/must"
	"rollcall/view"
	"rollcall/view/publish"
)

// recordingScontrol prints the file "nodes", and appends each update to the file "calls".
const recordingScontrol = "#!/bin/sh\nif [ $1 = show ]; then /bin/cat nodes; else echo $2 $3 >>calls; fi"

// TestDrainDuringPassIsKept drains n1 and n3 after the assessment. n2 has only lost its job.
func TestDrainDuringPassIsKept(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	t.Setenv("PATH", dir)
	must.Do(t, os.WriteFile("scontrol", []byte(recordingScontrol), 0o700))
	must.Do(t, os.WriteFile("nodes", []byte("NodeName=n1\n   State=MIXED+DRAIN\n   Reason=bad DIMM\nNodeName=n2\n   State=IDLE\n"+
		"NodeName=n3\n   State=DOWN+DRAIN\n   Reason="+rollcallReason), 0o600))
	s := &Sync{Log: t.Logf}
	s.init()
	err := s.apply(t.Context(), &Assessment{View: document(true, nil), Nodes: []JudgedNode{
		{Node: Node{Name: "n1", State: "MIXED"}, Verdict: Busy}, {Node: Node{Name: "n2", State: "MIXED"}, Verdict: Busy},
		{Node: Node{Name: "n3", State: "DOWN", Reason: rollcallReason}, Verdict: Resume},
	}}, false)
	if calls, _ := os.ReadFile("calls"); err != nil || string(calls) != "NodeName=n2 State="+cordonState+"\n" {
		t.Errorf("got %q, %v", calls, err)
	}
}

// TestNodeThatReturnsWhileJobsArePreparedIsNotSetDown lets n1 return. n2 stays away, and n3 was already back from a
// reboot.
func TestNodeThatReturnsWhileJobsArePreparedIsNotSetDown(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	t.Setenv("PATH", dir)
	must.Do(t, os.WriteFile("squeue", []byte("#!/bin/sh\n"), 0o700))
	must.Do(t, os.WriteFile("scontrol", []byte(recordingScontrol), 0o700))
	must.Do(t, os.WriteFile("nodes", []byte("NodeName=n1\nNodeName=n2\nNodeName=n3\n"), 0o600))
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
		node := JudgedNode{Node: Node{Name: name}, Member: name, MemberState: state, Verdict: SetDown, mayEndJobs: true}
		assessment.Nodes = append(assessment.Nodes, node)
	}
	err = s.apply(t.Context(), assessment, false)
	if calls, _ := os.ReadFile("calls"); err != nil || string(calls) != "NodeName=n[2-3] State=DOWN\n" {
		t.Errorf("got %q, %v", calls, err)
	}
}

// TestJobsAreListedOnlyWhenDownNodesChange also checks that a job is not handled while its script may still run.
func TestJobsAreListedOnlyWhenDownNodesChange(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	t.Setenv("PATH", dir)
	must.Do(t, os.WriteFile("squeue", []byte("#!/bin/sh\nprintf . >>calls; echo 7 RUNNING 1 1 0 n1 n2"), 0o700))
	must.Do(t, os.WriteFile("scontrol", []byte("#!/bin/sh\necho srun app"), 0o700))
	synctest.Test(t, func(t *testing.T) { // The bubble waits for the goroutines that handle the jobs.
		s := &Sync{Log: t.Logf}
		for i, c := range []struct {
			state, calls string
			member       view.State
			isFound      bool
		}{
			{"DOWN", ".", view.Alive, false}, {"DOWN", ".", view.Alive, false}, {"DOWN", "..", view.Gone, true},
			{"DOWN", "..", view.Gone, true}, {"IDLE", "...", view.Alive, false},
		} {
			node := JudgedNode{Node: Node{Name: "n1", State: c.state, Reason: "Not responding"}, MemberState: c.member}
			s.handleStrandedJobs(t.Context(), &Assessment{Nodes: []JudgedNode{node}})
			calls, _ := os.ReadFile("calls")
			if isFound := s.stranded.found["7/0"]; string(calls) != c.calls || isFound != c.isFound {
				t.Errorf("assessment %d: got the calls %q and %t, want %+v", i, calls, isFound, c)
			}
		}
	})
}

func TestOnlyEvidenceOfDeathEndsScripts(t *testing.T) {
	const silent = "Not responding"
	for _, c := range []struct {
		state, reason string
		member        view.State
		outage, want  bool
	}{
		{"DOWN", silent, view.Gone, false, true},
		{"DOWN", reason{epoch: 1}.String(), view.Alive, false, true},
		{"DOWN", "Node unexpectedly rebooted", view.Left, false, true},
		{"DOWN", silent, view.Gone, true, false},
		{"DOWN", silent, view.Alive, false, false},
		{"DOWN", silent, view.Left, false, false},
		{"DOWN", silent, view.Planned, false, false},
		{"DOWN", silent, view.Absent, false, false},
		{"DOWN", silent, view.Quarantined, false, false},
		{"IDLE", "", view.Left, false, false},
	} {
		node := JudgedNode{Node: Node{State: c.state, Reason: c.reason}, MemberState: c.member, outage: c.outage}
		if got := node.hasEndedScripts(); got != c.want {
			t.Errorf("%+v: got %t", c, got)
		}
	}
}
