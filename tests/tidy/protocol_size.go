package tidy

import (
	"fmt"
	"regexp"
	"strings"
)

// ProtocolSize describes the membership protocol, which is the code in control/ without tests, comments and VMs.
type ProtocolSize struct{ Conditions, TimeConstants int }

// MaxProtocolSize caps the protocol. To add a rule, delete or simplify another one. Rules that only shorten a rare
// delay after overlapping faults go first (see docs/guarantees.md).
var MaxProtocolSize = ProtocolSize{Conditions: 3_335, TimeConstants: 48}

var (
	vmPackage    = regexp.MustCompile(`/(virtual|placement)/`)
	comment      = regexp.MustCompile(`(^|\s)//.*`)
	condition    = regexp.MustCompile(`\b(if|case)\b|&&|\|\|`)
	timeConstant = regexp.MustCompile(`^\s*(const )?\w+( time\.Duration)? += .*time\.(Microsecond|Millisecond|Second|Minute|Hour)`)
)

// MeasureProtocol returns the size of the protocol.
func MeasureProtocol(t *Tree) (size ProtocolSize) {
	for _, f := range t.Files {
		if !strings.HasPrefix(f.Path, "control/") || f.Syntax == nil || f.Test() || vmPackage.MatchString(f.Path) {
			continue
		}
		for line := range strings.Lines(f.Text) {
			code := comment.ReplaceAllString(line, "")
			size.Conditions += len(condition.FindAllString(code, -1))
			size.TimeConstants += len(timeConstant.FindAllString(code, -1))
		}
	}
	return size
}

// CheckProtocolSize rejects a protocol that exceeds limit in any measure.
func CheckProtocolSize(t *Tree, limit ProtocolSize) []Finding {
	size := MeasureProtocol(t)
	if size.Conditions > limit.Conditions || size.TimeConstants > limit.TimeConstants {
		return []Finding{{"control", fmt.Sprintf("the protocol has %+v, but the limit is %+v: delete or simplify a rule", size, limit)}}
	}
	return nil
}
