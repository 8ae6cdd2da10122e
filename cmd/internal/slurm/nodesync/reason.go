package nodesync

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"
	"unicode"

	"rollcall/view/publish"
)

// reason explains why Rollcall set a node DOWN or cordoned it. Its text is stored in the node's Reason field in Slurm,
// and is the only record of which nodes Rollcall may resume.
//
// The text is therefore a stored format. Releases 0.2 and 0.3 write and parse it too, so it must not change.
// Only this file may format or parse a reason. The two forms are:
//
//	rollcall: CAUSE, gone since epoch N, TIME[ (confirmed)]
//	rollcall: gone by epoch N, TIME[ (confirmed)]
type reason struct {
	cause     string    // cause is free text for operators. It is empty if the cause is unknown.
	epoch     uint64    // epoch removed the node. Without a cause, it may be a later epoch.
	at        time.Time // at is the time of that epoch. The text has it in whole seconds of local time.
	confirmed bool      // confirmed is true if an operator overrode the rate limit.
}

// causeReboot is the cause for a node that was back from a reboot before it was set DOWN.
const causeReboot = "rebooted"

// causeMax is the maximum number of characters of a cause in the text.
const causeMax = 200

// String returns the text to store in Slurm.
func (r reason) String() string {
	gone := "gone by"
	if r.cause != "" {
		gone = printable(r.cause) + ", gone since"
	}
	text := fmt.Sprintf("rollcall: %s epoch %d, %s", gone, r.epoch, r.at.Local().Format(timeFormat))
	if r.confirmed {
		text += " (confirmed)"
	}
	return text
}

// printable returns the start of a cause as one line.
func printable(cause string) string {
	return fmt.Sprintf("%.*s", causeMax, strings.Map(func(c rune) rune {
		if unicode.IsPrint(c) {
			return c
		}
		return ' '
	}, cause))
}

var reasonPattern = regexp.MustCompile(`^rollcall: (?:(.+), gone since|gone by) epoch (\d+), (\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d)( \(confirmed\))?$`)

// parseReason parses a node's Reason, and reports whether Rollcall wrote it. Text before or after the reason makes it
// foreign, which is how an administrator keeps a node DOWN.
func parseReason(text string) (r reason, ok bool) {
	m := reasonPattern.FindStringSubmatch(withoutSlurmCauses(text))
	if m == nil {
		return reason{}, false
	}
	// The pattern alone decides whether the reason is Rollcall's, so values that are out of range are not errors.
	epoch, _ := strconv.ParseUint(m[2], 10, 64)
	at, _ := time.ParseInLocation(timeFormat, m[3], time.Local)
	return reason{cause: m[1], epoch: epoch, at: at, confirmed: m[4] != ""}, true
}

// drainReason returns the text to store in Slurm for a node that a finding degrades. Like reason, it is a stored
// format. It never parses as a reason, so a service that does not know it leaves the node alone. Its form is:
//
//	rollcall: SYMPTOM, degraded since TIME[ (confirmed)]
func drainReason(f *publish.Finding, confirmed bool) string {
	text := fmt.Sprintf("rollcall: %s, degraded since %s", printable(f.Symptom()), f.Since.Local().Format(timeFormat))
	if confirmed {
		text += " (confirmed)"
	}
	return text
}

var drainPattern = regexp.MustCompile(`^rollcall: .+, degraded since \d{4}-\d\d-\d\dT\d\d:\d\d:\d\d( \(confirmed\))?$`)

// parseDrainReason reports whether drainReason wrote a node's Reason, and whether an operator confirmed that drain.
func parseDrainReason(text string) (ours, confirmed bool) {
	m := drainPattern.FindStringSubmatch(withoutSlurmCauses(text))
	return m != nil, m != nil && m[1] != ""
}

// withoutSlurmCauses removes the causes that Slurm 24.11 appends to an existing reason when it sets the node DOWN.
func withoutSlurmCauses(text string) string {
	for {
		const separator = " : "
		i := strings.LastIndex(text, separator)
		if i < 0 || parseSlurmCause(text[i+len(separator):]) == otherCause {
			return text
		}
		text = text[:i]
	}
}

// slurmCause identifies a reason with which Slurm itself sets a node DOWN.
type slurmCause uint8

const (
	otherCause       slurmCause = iota // An administrator or Rollcall wrote the reason.
	notResponding                      // The node's slurmd was silent for SlurmdTimeout.
	unexpectedReboot                   // The node's slurmd reported a reboot that Slurm had not requested.
	resumeTimeout                      // A cloud node did not start in time, and no ResumeFailProgram resumed it.
)

// parseSlurmCause classifies a node's Reason. Slurm offers no code for it, only this text.
func parseSlurmCause(text string) slurmCause {
	switch text {
	case "Not responding":
		return notResponding
	case "Node unexpectedly rebooted":
		return unexpectedReboot
	case "ResumeTimeout reached":
		return resumeTimeout
	}
	return otherCause
}
