package doctor

import "slices"

// The verdicts of a check.
const (
	VerdictOK   = "ok"
	VerdictNote = "note" // The daemon can run, but there is a risk or a slowdown.
	verdictFail = "fail"
)

// Result is the result of one check. Remedy says how to fix the problem.
type Result struct {
	Check   string `json:"check"`
	Verdict string `json:"verdict"` // Verdict is ok, note or fail.
	What    string `json:"what"`
	Remedy  string `json:"remedy,omitempty"`
}

// OK returns the result of a check that has passed.
func OK(check, what string) Result { return Result{check, VerdictOK, what, ""} }

// Note returns the result of a check that has found a risk or a slowdown. The remedy may be empty.
func Note(check, what, remedy string) Result { return Result{check, VerdictNote, what, remedy} }

// text returns the problem together with its remedy, as a daemon's warning would state them.
func (f *Result) text() string {
	if f.Remedy == "" {
		return f.What
	}
	return f.What + "; " + f.Remedy
}

// withoutRepeats omits the daemon's warnings that another check has reported too.
func withoutRepeats(found []Result) (distinct []Result) {
	for _, f := range found {
		if f.Check != "daemon" || !slices.ContainsFunc(distinct, func(earlier Result) bool { return earlier.text() == f.text() }) {
			distinct = append(distinct, f)
		}
	}
	return distinct
}
