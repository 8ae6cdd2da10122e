package main

import (
	"regexp"
	"strings"
)

// maxReason is the length in bytes at which a reason is cut.
const maxReason = 300

var (
	// framing matches the lines with which package testing announces the state of a test.
	framing = regexp.MustCompile(`^(=== (RUN|PAUSE|CONT|NAME|ATTR) |--- (PASS|FAIL|SKIP): )`)
	// message matches the first line of a message from t.Log, t.Error or t.Skip. Further lines are indented deeper.
	message = regexp.MustCompile(`(?m)^    \S+\.go:\d+: ?(.*)$`)
	// crash matches the first line of a panic or of a fatal error of the runtime. A timeout is a panic too.
	crash = regexp.MustCompile(`(?m)^(panic|fatal error): .*$`)
)

// isRoutine reports whether a line outside any test carries no information.
func isRoutine(output string) bool {
	return output == "PASS\n" || output == "FAIL\n" || strings.HasSuffix(output, "\t[no test files]\n")
}

// transcript is the output of one test, without that of its subtests.
type transcript struct {
	strings.Builder
	hasPassed bool // hasPassed is true once package testing has announced that the test passed.
}

func (t *transcript) add(output string) {
	if strings.HasPrefix(output, "--- PASS: ") {
		t.hasPassed = true
	}
	if !framing.MatchString(output) {
		t.WriteString(output)
	}
}

// lastMessage returns the first line of the test's last message, which is usually the one that ended the test.
func (t *transcript) lastMessage() string {
	messages := message.FindAllStringSubmatch(t.String(), -1)
	if len(messages) == 0 || messages[len(messages)-1][1] == "" {
		return "the test gave no reason"
	}
	return shorten(messages[len(messages)-1][1])
}

func (t *transcript) failureReason() string {
	if line := crash.FindString(t.String()); line != "" {
		return shorten(line)
	}
	return t.lastMessage()
}

func shorten(reason string) string {
	if len(reason) <= maxReason {
		return reason
	}
	return strings.ToValidUTF8(reason[:maxReason], "") + "..."
}
