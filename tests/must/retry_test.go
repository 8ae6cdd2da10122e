package must

import (
	"fmt"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// transcript is a RetriedTest that records the calls that it receives.
type transcript struct {
	lines     []string
	hasFailed bool
}

func (*transcript) Helper()                  {}
func (r *transcript) Failed() bool           { return r.hasFailed }
func (r *transcript) Attr(key, value string) { r.lines = append(r.lines, key+"="+value) }
func (r *transcript) Skip(args ...any)       { r.lines = append(r.lines, "skip "+fmt.Sprint(args...)) }

func TestRetryReportsEveryRepetition(t *testing.T) {
	for name, c := range map[string]struct {
		reasons []string // reasons holds the result of each attempt.
		fails   bool
		want    []string
	}{
		"the first attempt decides": {reasons: []string{""}, want: []string{"attempt"}},
		"the last attempt decides": {
			reasons: []string{"a", "two\nlines", "c", ""},
			want:    []string{"attempt", "retried=a", "attempt", "retried=two lines", "attempt", "retried=c", "attempt"},
		},
		"no attempt decides": {
			reasons: []string{"a", "b", "c", "d"},
			want: []string{
				"attempt", "retried=a", "attempt", "retried=b", "attempt", "retried=c", "attempt",
				"inconclusive=none of 4 attempts decided the test; in the last one, d",
				"skip inconclusive: none of 4 attempts decided the test; in the last one, d",
			},
		},
		"a reported failure is final": {reasons: []string{"a"}, fails: true, want: []string{"attempt"}},
	} {
		t.Run(name, func(t *testing.T) {
			var got transcript
			Retry(&got, func() string {
				got.lines = append(got.lines, "attempt")
				got.hasFailed = c.fails
				reason := c.reasons[0]
				c.reasons = c.reasons[1:]
				return reason
			})
			if diff := cmp.Diff(c.want, got.lines); diff != "" {
				t.Errorf("calls (-want +got):\n%s", diff)
			}
		})
	}
}
