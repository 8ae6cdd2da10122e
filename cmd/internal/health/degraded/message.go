package degraded

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"rollcall/view"
)

const (
	claimsMax = 256             // claimsMax is the number of claims in one message.
	countMax  = view.MembersMax // countMax limits every counter in a message, so that sums cannot overflow.
)

// kind is the purpose of a message.
type kind string

const (
	kindHello   kind = "hello"   // The sender does not know the verdict, and asks its leader or the root for it.
	kindAsk     kind = "ask"     // The sender loses pings to the receiver, which should test the same path.
	kindReport  kind = "report"  // A member lists its claims for its leader.
	kindAppeal  kind = "appeal"  // A member accuses its leader or the root of accepting no TCP connection.
	kindSummary kind = "summary" // A leader lists its group's claims for the root.
	kindSpread  kind = "spread"  // The root sends the verdict to one member of a group, which passes it to the others.
	kindVerdict kind = "verdict" // The verdict is for the receiver only.
)

// Message is a message between two Machines. The transport treats it as opaque, and uses Encode and Decode.
type Message struct {
	Kind kind `json:"kind"`
	// From and Group identify the author, which for a verdict is the root. Another node may have delivered the message.
	From  string `json:"from"`
	Group uint16 `json:"group"`
	// Seq increases with each message of the author.
	Seq int64 `json:"seq"`
	// RelayTo is the final destination if the receiver must only forward the message.
	RelayTo string `json:"relay_to,omitempty"`
	// Rail is the rail to test, for kindAsk.
	Rail int `json:"rail,omitempty"`
	// Claims is the complete list of the author's claims, for kindReport and kindSummary.
	Claims []claim `json:"claims,omitempty"`
	// NoTCP lists the members that accept no TCP connection from the author, for kindReport and kindAppeal.
	NoTCP []string `json:"no_tcp,omitempty"`
	// Verdict is set for kindSpread and kindVerdict. A summary uses only Omitted.
	Verdict
}

// Encode returns the encoding of m, which is at most MessageMax bytes long.
func (m *Message) Encode() []byte {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	_ = e.Encode(m) // A valid message contains no value that JSON cannot represent.
	return b.Bytes()
}

// Decode parses and validates a message from a peer. It ignores unknown fields.
func Decode(b []byte) (*Message, error) {
	if len(b) > MessageMax {
		return nil, fmt.Errorf("decode health message: %d bytes exceed the limit of %d", len(b), MessageMax)
	}
	m := new(Message)
	err := json.Unmarshal(b, m)
	if err == nil {
		err = m.check()
	}
	if err != nil {
		return nil, fmt.Errorf("decode health message: %w; check that the sender runs a supported release", err)
	}
	return m, nil
}

func (m *Message) check() error {
	switch {
	case !slices.Contains([]kind{kindHello, kindAsk, kindReport, kindAppeal, kindSummary, kindSpread, kindVerdict}, m.Kind):
		return fmt.Errorf("unknown kind %.40q", m.Kind)
	case !isName(m.From) || m.RelayTo != "" && !isName(m.RelayTo):
		return errors.New("invalid node name")
	case len(m.NoTCP) > watchedMax || slices.ContainsFunc(m.NoTCP, func(n string) bool { return !isName(n) }):
		return errors.New("invalid list of nodes without TCP")
	case m.Rail < 0 || m.Rail >= RailsMax || !isCount(m.Omitted):
		return errors.New("rail or count out of range")
	case len(m.Claims) > claimsMax || len(m.Findings) > FindingsMax:
		return fmt.Errorf("%d claims and %d findings exceed the limits of %d and %d", len(m.Claims), len(m.Findings), claimsMax, FindingsMax)
	}
	for i := range m.Claims {
		if !m.Claims[i].isValid() {
			return fmt.Errorf("claim %d is invalid", i)
		}
	}
	for i, f := range m.Findings {
		if !f.isValid() || i > 0 && Compare(m.Findings[i-1], f) >= 0 {
			return fmt.Errorf("finding %d is invalid or out of order", i)
		}
	}
	return nil
}

func (f *Finding) isValid() bool {
	var nodes, groups int
	switch f.Scope {
	case ScopeNode:
		nodes = 1
	case ScopePair:
		nodes = 2
	case ScopeGroup, ScopeUplink:
		groups = 1
	case ScopeGroups:
		groups = 2
	}
	_, err := f.Since.MarshalJSON() // Parsing accepts time zones that encoding rejects.
	return err == nil && f.Scope.rank() >= 0 && f.Symptom.isValid() && isCount(f.Reporters) &&
		len(f.Nodes) == nodes && len(f.Groups) == groups && !slices.ContainsFunc(f.Nodes, func(n string) bool { return !isName(n) })
}

func (s *Symptom) isValid() bool {
	return s.Code != "" && s.Rail >= NoRail && s.Rail < RailsMax && s.Loss >= 0 && s.Loss <= 1 &&
		isText(string(s.Code)) && isText(s.Check) && isText(s.Detail) && isText(s.Failing)
}

func isCount(n int) bool { return n >= 0 && n <= countMax }

func isName(s string) bool { return s != "" && len(s) <= view.NameMax && isPrintable(s) }

func isText(s string) bool { return len(s) <= TextMax && isPrintable(s) }

// isPrintable reports whether printable can have returned s on some node. It accepts unassigned characters, because the
// sender may know a newer version of Unicode.
func isPrintable(s string) bool {
	return utf8.ValidString(s) && !strings.ContainsFunc(s, func(r rune) bool { return !unicode.IsPrint(r) && !unicode.Is(unicode.Cn, r) })
}

// printable replaces the characters that a terminal would interpret, and invalid UTF-8.
func printable(s string) string {
	return strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return ' '
		}
		return r
	}, s)
}

// toText returns the longest printable prefix of s that satisfies isText.
func toText(s string) string {
	s = printable(s)
	for n := TextMax; len(s) > TextMax; n-- {
		if utf8.RuneStart(s[n]) {
			s = s[:n]
		}
	}
	return s
}
