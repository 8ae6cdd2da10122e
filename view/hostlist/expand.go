// Package hostlist parses and prints compact lists of node names, such as cn[001-128,130]. Expand accepts the lists
// that Slurm and ClusterShell print, and Fold produces lists that both tools accept. The package does no I/O and has no
// state.
//
// A list consists of names separated by commas or white space. A name can contain brackets with numbers and ranges. For
// example, rack[1-2]n[01-64]-ib0 stands for 128 names, and the last bracket varies fastest. A range can have a step, as
// in [0-10/2]. The first number of a range sets the minimum width: [1-10] gives 1 to 10, and [01-10] gives 01 to 10.
// Numbers can exceed 64 bits.
//
// Fold uses brackets only for the number at the end of a name, and lists all other names individually, because Slurm
// accepts neither steps nor text after a bracket.
//
// This package is not supported for other programs, so it can change in any release.
package hostlist

import (
	"errors"
	"fmt"
	"math/big"
	"strconv"
	"strings"
)

// These are the limits on the input and output of Expand.
const (
	InputMax = 1 << 20 // maximum length of a list, in bytes
	NamesMax = 1 << 20 // maximum number of names in a list
	NameMax  = 255     // maximum length of a name, in bytes
	TextMax  = 1 << 26 // maximum total length of all names, in bytes
)

// Expand returns the names in list, in the order in which they are written. It keeps duplicates. A list that contains
// only white space has no names. An error quotes the invalid part of the list.
func Expand(list string) ([]string, error) {
	if len(list) > InputMax {
		return nil, fmt.Errorf("hostlist is %d bytes long, the limit is %d", len(list), InputMax)
	}
	var e expansion
	rest := strings.Trim(list, whitespace)
	for rest != "" {
		part, after, err := cutPattern(rest)
		if err == nil {
			err = e.add(part)
		}
		if err != nil {
			return nil, fmt.Errorf("hostlist: %w", err)
		}
		rest = after
	}
	return e.names, nil
}

const whitespace = " \t\r\n"

// cutPattern splits off the first name pattern. The list must not start or end with white space.
func cutPattern(list string) (part, rest string, err error) {
	inside := false
	end := len(list)
scan:
	for i := range len(list) {
		switch c := list[i]; {
		case c == '[' && inside, c == ']' && !inside:
			return "", "", fmt.Errorf("%.80q: unmatched %q", list, c)
		case c == '[', c == ']':
			inside = !inside
		case !inside && (c == ',' || strings.IndexByte(whitespace, c) >= 0):
			end = i
			break scan
		}
	}
	if inside {
		return "", "", fmt.Errorf("%.80q: unmatched \"[\"", list)
	}
	if end == 0 {
		return "", "", fmt.Errorf("%.80q: missing name before a comma", list)
	}
	rest = strings.TrimLeft(list[end:], whitespace)
	if after, found := strings.CutPrefix(rest, ","); found {
		if rest = strings.TrimLeft(after, whitespace); rest == "" {
			return "", "", fmt.Errorf("%.80q: missing name after a comma", list)
		}
	}
	return list[:end], rest, nil
}

// expansion collects the expanded names and enforces the limits.
type expansion struct {
	names      []string
	totalBytes int
}

// segment is a part of a name pattern. It holds either literal text or the ranges in one pair of brackets.
type segment struct {
	text   string
	ranges []span
}

func (e *expansion) add(part string) error {
	segments, err := parsePattern(part)
	if err != nil {
		return fmt.Errorf("%.80q: %w", part, err)
	}
	count := int64(1)
	for _, p := range segments {
		if p.ranges == nil {
			continue
		}
		sum := int64(0)
		for _, s := range p.ranges {
			sum = min(sum+s.count, NamesMax+1)
		}
		if count *= sum; count > NamesMax {
			break
		}
	}
	if count > int64(NamesMax-len(e.names)) {
		return fmt.Errorf("%.80q: more than %d names", part, NamesMax)
	}
	return e.emit(make([]byte, 0, NameMax), part, segments)
}

// emit appends every name that consists of head followed by an expansion of segments.
func (e *expansion) emit(head []byte, part string, segments []segment) error {
	if len(head) > NameMax {
		return fmt.Errorf("%.80q: name is longer than %d bytes", part, NameMax)
	}
	if len(segments) == 0 {
		if e.totalBytes += len(head); e.totalBytes > TextMax {
			return fmt.Errorf("%.80q: names take more than %d bytes in total", part, TextMax)
		}
		e.names = append(e.names, string(head))
		return nil
	}
	p := segments[0]
	if p.ranges == nil {
		return e.emit(append(head, p.text...), part, segments[1:])
	}
	for _, s := range p.ranges {
		for i := range s.count {
			if err := e.emit(s.append(head, i), part, segments[1:]); err != nil {
				return err
			}
		}
	}
	return nil
}

// parsePattern splits a name pattern into segments. The caller must have checked that its brackets match.
func parsePattern(part string) (segments []segment, err error) {
	for part != "" {
		if part[0] != '[' {
			text, _, _ := strings.Cut(part, "[")
			if i := strings.IndexFunc(text, isInvalidInName); i >= 0 {
				return nil, fmt.Errorf("invalid character %q; names may contain only letters, digits, '-', '.', '_' and ':'", []rune(text[i:])[0])
			}
			segments = append(segments, segment{text: text})
			part = part[len(text):]
			continue
		}
		inside, after, _ := strings.Cut(part[1:], "]")
		if strings.TrimSpace(inside) == "" {
			return nil, errors.New("empty brackets")
		}
		var ranges []span
		for word := range strings.SplitSeq(inside, ",") {
			s, err := parseSpan(strings.Trim(word, whitespace))
			if err != nil {
				return nil, err
			}
			ranges = append(ranges, s)
		}
		segments = append(segments, segment{ranges: ranges})
		part = after
	}
	return segments, nil
}

func isInvalidInName(r rune) bool {
	return !(r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' || strings.ContainsRune("-._:", r))
}

// span is one range inside a pair of brackets.
type span struct {
	first     *big.Int
	step      *big.Int
	count     int64 // the number of values, capped at NamesMax+1
	width     int   // the minimum number of digits
	fitsInt64 bool  // whether all values fit in an int64
}

// parseSpan parses a range such as "7", "01-10" or "0-10/2".
func parseSpan(word string) (s span, err error) {
	rest, step, stepped := strings.Cut(word, "/")
	low, high, ranged := strings.Cut(rest, "-")
	if !ranged {
		high = low
	}
	if !stepped {
		step = "1"
	}
	for _, n := range []string{low, high, step} {
		if n == "" || strings.Trim(n, "0123456789") != "" {
			return s, fmt.Errorf("bad range %.80q: use a form such as 7, 01-10 or 0-10/2", word)
		}
		if len(n) > NameMax {
			return s, fmt.Errorf("a number in a range has %d digits; at most %d are allowed", len(n), NameMax)
		}
	}
	if stepped && !ranged {
		return s, fmt.Errorf("bad range %.80q: a step needs a range before it", word)
	}
	if len(high) > 1 && high[0] == '0' && len(high) != len(low) {
		return s, fmt.Errorf("bad range %.80q: both ends need the same number of digits", word)
	}
	s.first, s.step, s.width = parseDecimal(low), parseDecimal(step), len(low)
	if s.step.Sign() == 0 {
		return s, fmt.Errorf("bad range %.80q: the step must not be 0", word)
	}
	last := parseDecimal(high)
	s.fitsInt64 = last.IsInt64() && s.step.IsInt64()
	count := new(big.Int).Sub(last, s.first)
	if count.Sign() < 0 {
		return s, fmt.Errorf("bad range %.80q: the end is lower than the start", word)
	}
	count.Div(count, s.step)
	s.count = NamesMax + 1
	if count.IsInt64() && count.Int64() < NamesMax {
		s.count = count.Int64() + 1
	}
	return s, nil
}

// parseDecimal converts a string of decimal digits.
func parseDecimal(digits string) *big.Int {
	n, _ := new(big.Int).SetString(digits, 10)
	return n
}

// append appends the value with index i to b, padded with zeros to the span's width.
func (s *span) append(b []byte, i int64) []byte {
	var buf [24]byte // large enough for an int64; longer numbers allocate
	digits := buf[:0]
	if s.fitsInt64 {
		digits = strconv.AppendInt(digits, s.first.Int64()+i*s.step.Int64(), 10)
	} else {
		n := big.NewInt(i)
		digits = n.Mul(n, s.step).Add(n, s.first).Append(digits, 10)
	}
	for range s.width - len(digits) {
		b = append(b, '0')
	}
	return append(b, digits...)
}
