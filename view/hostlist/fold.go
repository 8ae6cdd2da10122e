package hostlist

import (
	"cmp"
	"slices"
	"strings"
)

// Slurm parses numbers into a machine word, and it rejects ranges of more than 65,536 names.
const (
	digitsMax = 18
	rangeMax  = 1 << 16
)

// Fold returns the shortest hostlist for names that both Slurm and ClusterShell accept. It removes duplicates and sorts
// the names with Compare. The names must be valid, as those from Expand are.
func Fold(names []string) string {
	var b strings.Builder
	sorted := Sorted(names)
	for len(sorted) > 0 {
		if b.Len() > 0 {
			b.WriteByte(',')
		}
		head, number := splitTrailingNumber(sorted[0])
		same := 1
		for number != "" && same < len(sorted) && sharesHead(head, sorted[same]) {
			same++
		}
		fold(&b, head, sorted[:same])
		sorted = sorted[same:]
	}
	return b.String()
}

// Sorted returns a copy of names that is sorted with Compare and has no duplicates.
func Sorted(names []string) []string {
	sorted := slices.Clone(names)
	slices.SortFunc(sorted, Compare)
	return slices.Compact(sorted)
}

// fold writes sorted names that differ only in their trailing number.
func fold(b *strings.Builder, head string, names []string) {
	var parts []string
	for len(names) > 0 {
		n := rangeLength(head, names)
		part := names[0][len(head):]
		if n > 1 {
			part += "-" + names[n-1][len(head):]
		}
		parts = append(parts, part)
		names = names[n:]
	}
	b.WriteString(head)
	if list := strings.Join(parts, ","); strings.ContainsAny(list, ",-") {
		b.WriteByte('[')
		b.WriteString(list)
		b.WriteByte(']')
	} else {
		b.WriteString(list)
	}
}

// rangeLength returns how many of the leading names one range can cover.
func rangeLength(head string, names []string) int {
	first := names[0][len(head):]
	padded := len(first) > 1 && first[0] == '0'
	n := 1
	for n < len(names) && n < rangeMax && follows(names[n-1][len(head):], names[n][len(head):], padded) {
		n++
	}
	return n
}

// sharesHead reports whether name consists of head and a number that may appear in brackets.
func sharesHead(head, name string) bool {
	h, number := splitTrailingNumber(name)
	return number != "" && h == head
}

// splitTrailingNumber splits name before its trailing number. If there is no such number, or if it is too long to
// appear in brackets, head is the whole name.
func splitTrailingNumber(name string) (head, number string) {
	at := len(strings.TrimRight(name, "0123456789"))
	if len(name)-at > digitsMax {
		at = len(name)
	}
	return name[:at], name[at:]
}

// follows reports whether b equals a + 1 and can continue a's range. The numbers in a zero-padded range must all have
// the same length, because ClusterShell requires that.
func follows(a, b string, padded bool) bool {
	if a == "" {
		return false
	}
	nines := len(a) - len(strings.TrimRight(a, "9"))
	at := len(a) - nines - 1 // the index of the digit that is incremented
	if at < 0 {
		return !padded && len(b) == len(a)+1 && b[0] == '1' && strings.Trim(b[1:], "0") == ""
	}
	return len(b) == len(a) && b[:at] == a[:at] && b[at] == a[at]+1 && strings.Trim(b[at+1:], "0") == ""
}

// Compare orders names naturally: n2 sorts before n10, and r2n1 before r10n1. Names that differ only in their trailing
// number are adjacent. The result is negative, zero or positive as for strings.Compare, and is zero only for equal
// names.
func Compare(a, b string) int {
	headA, numberA := splitTrailingNumber(a)
	headB, numberB := splitTrailingNumber(b)
	return cmp.Or(compareText(headA, headB), compareNumber(numberA, numberB))
}

// compareText compares runs of digits by their numeric value, and all other bytes directly.
func compareText(a, b string) int {
	for a != "" && b != "" {
		digitsA, digitsB := leadingDigits(a), leadingDigits(b)
		var c, n, m int
		if digitsA > 0 && digitsB > 0 {
			n, m = digitsA, digitsB
			c = compareNumber(a[:n], b[:m])
		} else {
			n, m = 1, 1
			c = cmp.Compare(a[0], b[0])
		}
		if c != 0 {
			return c
		}
		a, b = a[n:], b[m:]
	}
	return cmp.Compare(len(a), len(b))
}

func leadingDigits(s string) int {
	return len(s) - len(strings.TrimLeft(s, "0123456789"))
}

// compareNumber compares strings of digits by value and then by length. The empty string sorts first.
func compareNumber(a, b string) int {
	if a == "" || b == "" {
		return cmp.Compare(len(a), len(b))
	}
	x, y := strings.TrimLeft(a, "0"), strings.TrimLeft(b, "0")
	return cmp.Or(cmp.Compare(len(x), len(y)), cmp.Compare(x, y), cmp.Compare(len(a), len(b)))
}
