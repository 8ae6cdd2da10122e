// Package awaiting defines the reasons for which a node can be waiting, as `rollcall status` and the API report them.
//
// A Reason pairs a stable Code for programs with a text for people. The code is chosen where the reason arises, so the
// text can be reworded freely. The table in codes.go lists all codes, and docs/reference/status-codes.md is generated
// from it. released_phrases.go encodes reasons for RPCs in the form that the previous release expects.
//
// This package is not supported for other programs, so it can change in any release.
package awaiting

import "fmt"

// Code identifies a kind of reason. It appears in the API as awaiting_code, so a released value must never change.
type Code string

// Reason says what a node is waiting for. The zero value means that the node is not waiting.
type Reason struct {
	// Code is empty if the reason has no code of its own. Or supplies one before the reason is shown.
	Code Code
	// Text explains the reason to an operator. Programs must not parse it.
	Text string
}

// Reason returns a reason with code c and the given text.
func (c Code) Reason(text string) Reason { return Reason{Code: c, Text: text} }

// Reasonf is like Reason, but formats the text with fmt.Sprintf.
func (c Code) Reasonf(format string, args ...any) Reason {
	return c.Reason(fmt.Sprintf(format, args...))
}

// IsZero reports whether r gives no reason.
func (r Reason) IsZero() bool { return r.Text == "" }

// Or returns r with the given code if r has a text but no code. Otherwise it returns r unchanged.
func (r Reason) Or(code Code) Reason {
	if r.Code == "" && !r.IsZero() {
		r.Code = code
	}
	return r
}

// Prepend returns r with prefix in front of its text.
func (r Reason) Prepend(prefix string) Reason { return r.Code.Reason(prefix + r.Text) }

// Append returns r with suffix after its text.
func (r Reason) Append(suffix string) Reason { return r.Code.Reason(r.Text + suffix) }
