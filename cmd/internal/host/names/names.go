// Package names matches host names that are written in different ways, and resolves them to addresses.
package names

import (
	"fmt"
	"regexp"
	"strings"
)

// Hosts is a set of known host names, indexed by their first label in lower case.
type Hosts map[string][]string

// Add adds a host name to the set.
func (h Hosts) Add(name string) {
	label := label(name)
	h[label] = append(h[label], name)
}

// Find returns the known name that name refers to. It tries an exact match, then a match that ignores case, then a
// match with a longer or shorter domain. It returns "" if nothing matches or if the match is ambiguous.
func (h Hosts) Find(name string) string {
	name = strings.TrimSuffix(name, ".")
	candidates := h[label(name)]
	for _, matches := range []func(name, known string) bool{same, strings.EqualFold, sharesPrefix} {
		found := ""
		for _, known := range candidates {
			if !matches(name, known) {
				continue
			}
			if found != "" && found != known {
				return ""
			}
			found = known
		}
		if found != "" {
			return found
		}
	}
	return ""
}

func label(name string) string {
	label, _, _ := strings.Cut(name, ".")
	return strings.ToLower(label)
}

func same(a, b string) bool { return a == b }

// sharesPrefix reports whether one name is the other followed by more domain labels.
func sharesPrefix(a, b string) bool {
	if len(a) > len(b) {
		a, b = b, a
	}
	return len(a) < len(b) && b[len(a)] == '.' && strings.EqualFold(a, b[:len(a)])
}

// Suggest returns a "did you mean" suffix for an error about an unknown name, or "" if no known name is similar.
func Suggest(name string, known []string) string {
	if near := nearest(name, known); near != "" {
		return fmt.Sprintf(": did you mean %q?", near)
	}
	return ""
}

// nearest returns the first known name with the smallest edit distance to name. It returns "" if that distance is more
// than one and also more than a third of the length. Case, dashes in place of underscores, and leading zeros are
// ignored.
func nearest(name string, known []string) (near string) {
	name = normalize(name)
	least := len(name) + 1
	for _, k := range known {
		p := normalize(k)
		long := max(len(name), len(p))
		if long-min(len(name), len(p)) >= least {
			continue // The distance is at least the difference in length.
		}
		if m := editDistance(name, p); m < least && m <= max(1, long/3) && m < long {
			near, least = k, m
		}
	}
	return near
}

var padding = regexp.MustCompile(`(^|[^0-9])0+([0-9])`)

func normalize(name string) string {
	return padding.ReplaceAllString(strings.ReplaceAll(strings.ToLower(name), "-", "_"), "$1$2")
}

// editDistance returns the number of insertions, deletions, substitutions and adjacent transpositions that turn a into
// b (the optimal string alignment distance).
func editDistance(a, b string) int {
	var before []int // before is the row that precedes row.
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		next := make([]int, len(b)+1)
		next[0] = i + 1
		for j := range len(b) {
			changed := row[j]
			if a[i] != b[j] {
				changed++
			}
			next[j+1] = min(row[j+1]+1, next[j]+1, changed)
			if i > 0 && j > 0 && a[i] == b[j-1] && a[i-1] == b[j] {
				next[j+1] = min(next[j+1], before[j-1]+1)
			}
		}
		before, row = row, next
	}
	return row[len(b)]
}
