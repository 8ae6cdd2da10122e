package daemon

import (
	"fmt"
	"io"
	"os"
	"time"

	"github.com/rs/zerolog"
	"github.com/rs/zerolog/diode"
	"golang.org/x/term"

	"rollcall/cmd/internal/host/service"
	"rollcall/control/protocol"
	"rollcall/view/hostlist"
)

// logLines is the number of lines that are buffered for a slow reader of the log.
const logLines = 4096

// newLog returns a logger that writes JSON to f, or readable text if f is a terminal. Logging never blocks the loop; if
// the reader is stuck, lines are dropped. Closing the io.Closer flushes the buffer. The logger also receives the panics
// of HTTP handlers.
func newLog(f *os.File, level, node string) (zerolog.Logger, io.Closer) {
	zerolog.TimeFieldFormat = time.RFC3339Nano
	// Hide f's Close method, because the diode would call it.
	w := diode.NewWriter(struct{ io.Writer }{f}, logLines, 0, func(missed int) {
		fmt.Fprintf(f, "{\"level\":\"warn\",\"message\":\"%d log lines lost\"}\n", missed)
	})
	var out io.Writer = w
	if term.IsTerminal(int(f.Fd())) {
		out = zerolog.ConsoleWriter{Out: w, TimeFormat: time.TimeOnly}
	}
	l, err := zerolog.ParseLevel(level)
	if err != nil {
		l = zerolog.InfoLevel
	}
	log := withContext(zerolog.New(out).Level(l), node)
	service.CaptureStandardLog(log)
	return log, w
}

// withContext adds the fields that every line of the daemon's log has.
func withContext(log zerolog.Logger, node string) zerolog.Logger {
	return log.With().Timestamp().Str("node", node).Logger()
}

// logEvent logs one protocol event. It folds node names into hostlists, and identifies a rail by the local interface.
func logEvent(log zerolog.Logger, e *protocol.Event, interfaces []string, expected expectations) {
	line, message := log.WithLevel(warningIf(expected.deservesWarning(e))), eventMessages[e.Kind]
	if e.Kind == protocol.EventRemoved && e.Level != 0 { // The node itself is still in the cluster.
		message = "this node is no longer a member of the top level"
	}
	line = line.Str("event", e.Kind.String()).Uint32("instance", e.Instance)
	if e.Level != 0 {
		line = line.Uint8("group_level", e.Level) // The key "level" holds the severity.
	}
	if e.From != 0 {
		line = line.Uint64("from", e.From)
	}
	if e.To != 0 {
		line = line.Uint64("to", e.To)
	}
	if e.Ballot != 0 {
		line = line.Stringer("ballot", e.Ballot)
	}
	if e.Leader != "" {
		line = line.Str("leader", e.Leader)
	}
	if len(e.Joined) > 0 {
		line = line.Str("joined", hostlist.Fold(e.Joined))
	}
	if len(e.Removed) > 0 {
		key := "removed"
		if e.Kind == protocol.EventSuspect {
			key = "suspected"
		}
		line = line.Str(key, hostlist.Fold(e.Removed))
	}
	if len(e.Nodes) > 0 {
		line = line.Str("nodes", hostlist.Fold(e.Nodes))
	}
	if e.Kind == protocol.EventRailLost || e.Kind == protocol.EventRailBack {
		line = line.Uint8("rail", e.Rail).Str("interface", interfaces[e.Rail])
	}
	if e.Why != "" {
		line = line.Str("why", e.Why)
	}
	if e.Rounds != 0 {
		line = line.Int("rounds", e.Rounds)
	}
	line.Msg(message)
}

// warningIf returns the level of warnings if the condition holds, and otherwise that of information.
func warningIf(condition bool) zerolog.Level {
	if condition {
		return zerolog.WarnLevel
	}
	return zerolog.InfoLevel
}

var eventMessages = map[protocol.EventKind]string{
	protocol.EventInstalled:    "view installed",
	protocol.EventElected:      "this node became leader",
	protocol.EventDeposed:      "this node is no longer leader",
	protocol.EventSuspect:      "members are missing heartbeats",
	protocol.EventRemoved:      "this node was removed",
	protocol.EventLost:         "no quorum or no leader answers",
	protocol.EventBootstrapped: "this node bootstrapped a cluster or re-formed a group",
	protocol.EventLeft:         "this node left",
	protocol.EventQuarantined:  "quarantined a node",
	protocol.EventReadmitted:   "readmitted a node",
	protocol.EventRefused:      "a join request or an operator command of this node was refused",
	protocol.EventMismatch:     "a view's state does not match the agreed digest",
	protocol.EventRailLost:     "lost a rail: it delivers no heartbeat replies, while other rails do",
	protocol.EventRailBack:     "a rail works again",
	protocol.EventProbation:    "a node is on probation and is not readmitted yet",
	protocol.EventSpent:        "a group cannot be re-formed again",
	protocol.EventDiskLost:     "failed to write the founder's record; steps that depend on it must wait",
	protocol.EventDiskBack:     "writing the founder's record works again",
	protocol.EventVMStarted:    "a VM was started",
	protocol.EventBug:          "the daemon has broken one of its own invariants; report this as a bug, and restart rollcalld if it repeats",
	protocol.EventVMFailed:     "a VM failed",
	protocol.EventVMLostData:   "a VM has started without its data",
}
