package control_test

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"

	"rollcall/control/protocol"
	"rollcall/control/rules"
)

var operatorCommands = map[string]protocol.Command{
	"leave": protocol.CommandLeave, "join": protocol.CommandJoin, "shutdown": protocol.CommandShutdown,
}

// TestTranscripts runs the scenarios in testdata and compares the protocol's reaction with the recorded transcript.
// testdata/README.md explains the format. After an intended change, regenerate the transcripts and review the diff:
//
//	go test ./control -run TestTranscripts -rewrite
func TestTranscripts(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		if !strings.HasSuffix(path, ".txt") {
			return
		}
		var s *harness
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			if d.Cmd == "group" || d.Cmd == "hosts" {
				s = newHarness(t, number(t, d, "n", 0)+number(t, d, "off", 0), number(t, d, "founders", 3))
				s.kernelPacing = d.HasArg("kernel")
				s.inventory = d.HasArg("inventory")
				s.grace = time.Duration(number(t, d, "grace", 0)) * interval
				s.prefer, s.avoid = names(d, "prefer"), names(d, "avoid")
				s.quarantine = number(t, d, "quarantine", 0)
				s.vmCPUs = number(t, d, "machines", 0)
				s.diskGrace = time.Duration(number(t, d, "disks", 0)) * interval
			}
			s.t = t
			reaction := s.perform(d)
			for more := range strings.SplitSeq(d.Input, "\n") { // Each line of a block is one command.
				if cmd, args, err := datadriven.ParseLine(more); err != nil {
					t.Fatalf("%s: %v", d.Pos, err)
				} else if cmd != "" {
					reaction += s.perform(&datadriven.TestData{Pos: d.Pos, Cmd: cmd, CmdArgs: args})
				}
			}
			return reaction
		})
	})
}

func number(t *testing.T, d *datadriven.TestData, key string, fallback int) int {
	if d.HasArg(key) {
		d.ScanArgs(t, key, &fallback)
	}
	return fallback
}

func names(d *datadriven.TestData, key string) []string {
	for _, a := range d.CmdArgs {
		if a.Key == key {
			return a.Vals
		}
	}
	return nil
}

// perform runs one command and returns its part of the transcript.
func (s *harness) perform(d *datadriven.TestData) string {
	var hosts []*host
	quiet := false
	for _, a := range d.CmdArgs {
		switch {
		case a.Key == "quietly":
			quiet = true
		case len(a.Vals) == 0 && strings.HasPrefix(a.Key, "n"):
			hosts = append(hosts, s.named(a.Key))
		}
	}
	last := ""
	switch d.Cmd {
	case "hosts":
		return ""
	case "group":
		return s.formGroup(s.hosts[:len(s.hosts)-number(s.t, d, "off", 0)])
	case "run":
		intervals, err := strconv.ParseFloat(d.CmdArgs[0].Key, 64)
		if err != nil {
			s.t.Fatalf("%s: run needs a number of intervals: %v", d.Pos, err)
		}
		s.run(s.Now+time.Duration(intervals*float64(interval)), nil)
	case "agree":
		last = s.agree(d, hosts)
	case "probation":
		s.awaitSlot(hosts[0])
		s.wait(2 * interval)
	case "proposal":
		s.proposal(d)
	case "status":
		for _, h := range hosts {
			last += fmt.Sprintf("%s: %s\n", h.name, h.status())
		}
	case "machines":
		for _, h := range hosts {
			last += fmt.Sprintf("%s: %s\n", h.name, h.vms.summary)
		}
	default:
		for _, h := range hosts {
			s.command(d, h)
		}
	}
	if quiet {
		s.transcript()
	}
	return s.transcript() + last
}

// formGroup boots the hosts and waits until they agree. It returns half an interval after the next heartbeat, whose
// time becomes 0 in the transcript.
func (s *harness) formGroup(hosts []*host) string {
	// A bare majority of the founders bootstraps first, so that the slots follow the hosts' numbers.
	majority := len(s.founders)/2 + 1
	for i, h := range hosts {
		if i == majority {
			s.awaitAgreement(hosts[:majority])
		}
		h.boot()
		s.run(s.Now+interval, nil)
	}
	s.awaitAgreement(hosts)
	s.run(s.Now+10*interval, nil)
	leader := hosts[0]
	s.run(s.Now+2*interval, func() bool { return leader.reg.HeartbeatAt == leader.Clock() })
	s.zero = s.Now
	s.run(s.Now+interval/2, nil)
	s.transcript()
	return fmt.Sprintf("view %d %s is established, led by %s under ballot %v; the last heartbeat was at 0, and it is now 0.50\n",
		leader.view.Epoch, memberNames(leader.view), leader.view.Leader, leader.reg.Promised)
}

func (s *harness) awaitAgreement(hosts []*host) {
	if !s.run(s.Now+1000*interval, func() bool { return agreed(hosts) }) {
		s.t.Fatalf("the hosts did not form a group\n%s", s.transcript())
	}
}

// awaitSlot waits until the leader has given a joining host a slot.
func (s *harness) awaitSlot(h *host) {
	if !s.run(s.Now+time.Minute, func() bool { return h.reg.State == rules.RegisterJoining }) {
		s.t.Fatalf("%s did not get a slot", h.name)
	}
}

// agree runs until the hosts have one valid view that contains exactly them.
func (s *harness) agree(d *datadriven.TestData, hosts []*host) string {
	within := time.Duration(number(s.t, d, "within", 300)) * interval
	if !s.run(s.Now+within, func() bool { return agreed(hosts) }) {
		s.t.Fatalf("%s: no agreement within %v\n%s", d.Pos, within, s.transcript())
	}
	s.run(s.Now+2*frameLatency, nil) // Let replies in flight arrive, so that they appear under this command.
	v := hosts[0].view
	return fmt.Sprintf("%7s  agreed: view %d of instance %d is %s\n", s.time(s.Now), v.Epoch, v.Instance, memberNames(v))
}

// proposal runs until a leader sends a heartbeat with a new proposal.
func (s *harness) proposal(d *datadriven.TestData) {
	seen := len(s.lines)
	if !s.run(s.Now+1000*interval, func() bool {
		for _, l := range s.lines[seen:] {
			if strings.Contains(l.text, "proposes view") {
				return true
			}
		}
		return false
	}) {
		s.t.Fatalf("%s: no leader proposed a view", d.Pos)
	}
}

// readKeys simulates loading a key file with the given key numbers, of which the last is the newest.
func (h *host) readKeys(d *datadriven.TestData) {
	ids := rules.KeyIDs{0x10, 0x21}
	h.keys = rules.Operation{Kind: rules.OperationKeys}
	for i, a := range d.CmdArgs[len(d.CmdArgs)-1].Vals {
		number := uint8(a[0] - '0')
		h.keys.Keys[number], h.keys.Newest = ids[number], number
		if i == 0 {
			h.keys.Key = number
		}
	}
	h.kernel.Apply(&h.keys)
	h.poke() // The daemon takes a step after it has loaded a key file.
}

// command applies a command to one host.
func (s *harness) command(d *datadriven.TestData, h *host) {
	switch d.Cmd {
	case "boot":
		h.boot()
	case "crash":
		h.crash()
	case "kill":
		h.kill()
	case "start":
		h.start()
	case "stop":
		h.stopped = true
	case "cont":
		h.stopped = false
		h.pace()
		h.poke()
	case "cut":
		h.mute, h.deaf = true, true
	case "mute":
		h.mute = true
	case "apart":
		h.apart = true
	case "heal":
		h.mute, h.deaf, h.apart = false, false, false
	case "unread":
		h.unread = true
	case "read":
		h.unread = false
	case "keys":
		h.readKeys(d)
	case "readmit":
		h.command, h.readmit = protocol.CommandReadmit, d.CmdArgs[len(d.CmdArgs)-1].Vals[0]
		h.poke()
	case "create", "end":
		h.submitVMCommand(d)
	case "leave", "join", "shutdown":
		h.command = operatorCommands[d.Cmd]
		h.poke()
	default:
		s.t.Fatalf("%s: unknown command %q", d.Pos, d.Cmd)
	}
}
