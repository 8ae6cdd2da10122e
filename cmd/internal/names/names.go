// Package names matches host names that are written in different ways, and resolves them to addresses.
package names

import (
	"fmt"
	"regexp"
	"strings"
)

// Hosts are known host names, by their first label in small letters.
type Hosts map[string][]string

// Add makes a host name known.
func (h Hosts) Add(name string) {
	label := label(name)
	h[label] = append(h[label], name)
}

// Find returns the known name that is meant: the same one; or else the only one that differs in capitals; or else the
// only one that has more or less of the domain. It is empty where none or several may be meant.
func (h Hosts) Find(name string) string {
	name = strings.TrimSuffix(name, ".")
	like := h[label(name)]
	for _, means := range []func(name, known string) bool{same, strings.EqualFold, within} {
		found := ""
		for _, known := range like {
			if !means(name, known) {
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

// within reports whether one name is the other and more of its domain.
func within(a, b string) bool {
	if len(a) > len(b) {
		a, b = b, a
	}
	return len(a) < len(b) && b[len(a)] == '.' && strings.EqualFold(a, b[:len(a)])
}

// Suggest ends what is said of an unknown name with the known one that was likely meant, if there is one.
func Suggest(name string, known []string) string {
	if near := nearest(name, known); near != "" {
		return fmt.Sprintf(": did you mean %q?", near)
	}
	return ""
}

// nearest is the known name that takes the fewest mistakes to be written as name, the first of several, or "" where
// that would be more than one, and more than one in three letters. Capitals, dashes for underscores as in flags, and
// zeros before a number are none.
func nearest(name string, known []string) (near string) {
	name = plain(name)
	least := len(name) + 1
	for _, k := range known {
		p := plain(k)
		long := max(len(name), len(p))
		if long-min(len(name), len(p)) >= least {
			continue // one mistake a letter too many, or too few
		}
		if m := mistakes(name, p); m < least && m <= max(1, long/3) && m < long {
			near, least = k, m
		}
	}
	return near
}

var padding = regexp.MustCompile(`(^|[^0-9])0+([0-9])`)

func plain(name string) string {
	return padding.ReplaceAllString(strings.ReplaceAll(strings.ToLower(name), "-", "_"), "$1$2")
}

// mistakes counts the letters that are to be added, left out, changed, or swapped with the next, to make b of a.
func mistakes(a, b string) int {
	var before []int // the row of two letters earlier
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
