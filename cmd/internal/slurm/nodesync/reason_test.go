package nodesync

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"rollcall/view/publish"
)

// releasedPattern is the pattern by which release 0.3 recognizes the nodes that it may resume.
var releasedPattern = regexp.MustCompile(`^rollcall: (.+, gone since|gone by) epoch \d+, \d{4}-\d\d-\d\dT\d\d:\d\d:\d\d( \(confirmed\))?$`)

func isOurs(text string) bool {
	_, ok := parseReason(text)
	return ok
}

// TestReasonKeepsReleasedFormat pins the stored text. Do not change these strings, because released versions write and
// parse them.
func TestReasonKeepsReleasedFormat(t *testing.T) {
	at := time.Date(2026, 12, 21, 7, 20, 13, 0, time.Local)
	for text, r := range map[string]reason{
		"rollcall: 5 rounds unanswered, gone since epoch 4, 2026-12-21T07:20:13": {"5 rounds unanswered", 4, at, false},
		"rollcall: a, b, gone since epoch 4, 2026-12-21T07:20:13 (confirmed)":    {"a, b", 4, at, true},
		"rollcall: rebooted, gone since epoch 1000002, 2026-12-21T07:20:13":      {"rebooted", 1000002, at, false},
		"rollcall: gone by epoch 4, 2026-12-21T07:20:13":                         {"", 4, at, false},
		"rollcall: gone by epoch 4, 2026-12-21T07:20:13 (confirmed)":             {"", 4, at, true},
	} {
		if got := r.String(); got != text || !releasedPattern.MatchString(got) {
			t.Errorf("%#v is formatted as %q, want %q", r, got, text)
		}
		if got, ok := parseReason(text); !ok || got != r {
			t.Errorf("%q is parsed as %#v, %v; want %#v", text, got, ok, r)
		}
		for _, edited := range []string{text + "; keep out", "keep out; " + text, text + "\nkeep out"} {
			if isOurs(edited) {
				t.Errorf("the edited reason %q counts as Rollcall's", edited)
			}
		}
	}
}

// TestEveryReasonIsRecognized checks that no cause, not even a missing one, yields text that would leave a node DOWN
// forever.
func TestEveryReasonIsRecognized(t *testing.T) {
	for _, cause := range []string{"", "two\nlines", strings.Repeat("x", 2*causeMax)} {
		text := reasonOf(&publish.EventDocument{Why: cause, To: 4, At: time.Now()}).String()
		if !isOurs(text) || !releasedPattern.MatchString(text) || len(text) >= 2*causeMax {
			t.Errorf("the cause %.20q yields %q, which is too long or is not recognized", cause, text)
		}
	}
}
