package control_test

import (
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"
)

// TestQuorumLossIsReportedOnce checks that a candidate reports the loss of its quorum only once, however many campaigns
// fail. Repeated reports would flood the log and the history.
func TestQuorumLossIsReportedOnce(t *testing.T) {
	s := newHarness(t, 5, 3)
	s.t = t
	output := ""
	for _, line := range []string{"group n=5", "cut n2 n3 n4", "run 400"} {
		cmd, args, err := datadriven.ParseLine(line)
		if err != nil {
			t.Fatal(err)
		}
		output = s.perform(&datadriven.TestData{Cmd: cmd, CmdArgs: args})
	}
	times := map[string]int{}
	for line := range strings.Lines(output) {
		who, _, found := strings.Cut(line, ": lost: no leader")
		if !found {
			continue
		}
		for _, host := range strings.Fields(who)[1:] { // The first field is the time.
			times[host]++
		}
	}
	for _, host := range []string{"n0", "n1", "n2", "n3", "n4"} {
		if times[host] != 1 {
			t.Errorf("%s reported the loss of its quorum %d times, want once", host, times[host])
		}
	}
}
