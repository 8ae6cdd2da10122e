package tidy

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// ProtocolSize describes the code of one part in control/, without tests and comments.
type ProtocolSize struct{ Conditions, TimeConstants int }

// MaxProtocolSize caps each part. To add a rule, delete or simplify another one. Rules that only shorten a rare delay
// after overlapping faults go first (see docs/guarantees.md).
var MaxProtocolSize = map[string]ProtocolSize{
	core:  {Conditions: 3_329, TimeConstants: 46},
	"VMs": {Conditions: 820, TimeConstants: 4},
}

var (
	comment      = regexp.MustCompile(`(^|\s)//.*`)
	condition    = regexp.MustCompile(`\b(if|case)\b|&&|\|\|`)
	timeConstant = regexp.MustCompile(`^\s*(const )?\w+( time\.Duration)? += .*time\.(Microsecond|Millisecond|Second|Minute|Hour)`)
)

// MeasureProtocol returns the size of a part's code in control/.
func MeasureProtocol(t *Tree, part string) (size ProtocolSize) {
	for _, f := range t.Files {
		if !within(f.Path, "control") || f.Syntax == nil || f.Test() || partOf(f.Path) != part {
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

// CheckProtocolSize rejects each part whose code in control/ exceeds its limit in any measure. A part without a limit
// may have no conditions there.
func CheckProtocolSize(t *Tree, limits map[string]ProtocolSize) (found []Finding) {
	for _, part := range append(slices.Sorted(maps.Keys(partDirs)), core) {
		size, limit := MeasureProtocol(t, part), limits[part]
		if size.Conditions > limit.Conditions || size.TimeConstants > limit.TimeConstants {
			what := fmt.Sprintf("the code for %s has %+v, but the limit is %+v: delete or simplify a rule", part, size, limit)
			found = append(found, Finding{"control", what})
		}
	}
	return found
}
