package publish

import "time"

// CheckResult is the last result of one host check.
type CheckResult struct {
	Name    string    `json:"name"`              // disk, start, or the path of a site's file or program
	Result  string    `json:"result"`            // one of the values below; programs must accept others
	At      time.Time `json:"at,omitzero"`       // when the result was obtained; zero if the check has not run
	Message string    `json:"message,omitempty"` // one line that says why the check failed, hangs or is ignored
}

// These are the values of CheckResult.Result.
const (
	CheckPending = "pending" // The first run has not ended, or the check has not passed yet shortly after a boot.
	CheckPassed  = "passed"
	CheckFailed  = "failed"  // The check failed, or cannot run.
	CheckHung    = "hung"    // The check exceeded its time limit.
	CheckIgnored = "ignored" // The file is in the directory of programs, but is not a check.
)

// Fails reports whether the result is a fault of the host.
func (r CheckResult) Fails() bool { return r.Result == CheckFailed || r.Result == CheckHung }
