package describe

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"rollcall/view/publish"
)

// unreachedShown limits the number of unreachable peers in text output. JSON output lists all of them.
const unreachedShown = 4

// Unreached names each peer once, although a daemon may call it both by its name and by its address.
func Unreached(calls []publish.Call) (lines [][2]string) {
	seen := map[string]bool{}
	calls = slices.DeleteFunc(slices.Clone(calls), func(c publish.Call) bool {
		peer := cmp.Or(c.Node, c.Address)
		repeated := seen[peer]
		seen[peer] = true
		return repeated
	})
	for i, c := range calls {
		if i == unreachedShown {
			return append(lines, [2]string{"unreached", fmt.Sprintf("and %d more", len(calls)-i)})
		}
		lines = append(lines, [2]string{
			"unreached", strings.TrimSpace(fmt.Sprintf("%s since %s: %s", cmp.Or(c.Node, c.Address), c.Since.Format(time.TimeOnly), c.Why)),
		})
	}
	return lines
}

// DataPlane describes the data plane and the first rail. It returns "" if the daemon has no data plane yet.
func DataPlane(s *publish.StatusDocument) string {
	if s.Plane == "" { // The daemon is waiting for an interface.
		return ""
	}
	how := s.Plane
	if s.Attach != s.Plane {
		how += " " + s.Attach
	}
	return strings.TrimSpace(fmt.Sprintf("%s, %s on %s %s", how, s.Transport, s.Interface, s.Address))
}

// Pacer describes which component sends heartbeats, and how punctual it is while this node leads.
func Pacer(p *publish.Pacing) string {
	switch {
	case p.Refused != "" && p.CPU >= 0:
		return fmt.Sprintf("%s, last on CPU %d, %s", p.Pacer, p.CPU, p.Refused)
	case p.Refused != "":
		return fmt.Sprintf("%s, %s", p.Pacer, p.Refused)
	case !p.Ticking:
		return p.Pacer
	}
	us := func(n int64) time.Duration { return time.Duration(n) * time.Microsecond }
	text := fmt.Sprintf("%s, every %v on CPU %d, %v late, at worst %v", p.Pacer, us(p.IntervalUS), p.CPU, us(p.LateUS), us(p.LatestUS))
	if p.Lost > 0 {
		text += fmt.Sprintf("; %d of its frames lost and replaced", p.Lost)
	}
	return text
}
