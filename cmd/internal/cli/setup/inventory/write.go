package inventory

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"rollcall/cmd/internal/config"
	"rollcall/view/hostlist"
)

// Format returns groups as [[group]] tables.
func Format(groups []config.Group) string {
	var b strings.Builder
	for i, g := range groups {
		if i > 0 {
			b.WriteByte('\n')
		}
		fmt.Fprintf(&b, "[[group]]\nid    = %d\n", g.ID)
		if g.Name != "" {
			fmt.Fprintf(&b, "name  = %q\n", g.Name)
		}
		fmt.Fprintf(&b, "nodes = %s\n", quoted(g.Nodes))
		if g.Transport != "" {
			fmt.Fprintf(&b, "transport = %q\n", g.Transport)
		}
	}
	return b.String()
}

// width is the column at which a long list is wrapped.
const width = 100

// quoted formats a list of nodes as a TOML string. It uses several lines if one would exceed config.LineMax.
func quoted(nodes []string) string {
	parts := folded(nodes)
	if list := strings.Join(parts, ","); len(list)+len(`nodes = ""`) <= config.LineMax {
		return `"` + list + `"`
	}
	var b strings.Builder
	column := width
	for i, part := range parts {
		if i > 0 {
			b.WriteByte(',')
		}
		if column += len(part) + 1; column > width {
			b.WriteByte('\n')
			column = len(part)
		}
		b.WriteString(part)
	}
	return `"""` + b.String() + `"""`
}

// folded returns the parts of the shortest hostlist for the nodes. Unlike Slurm, the configuration allows text after a
// closing bracket, so names are folded in front of their domain if that gives fewer parts.
func folded(nodes []string) []string {
	whole := partsOf(hostlist.Fold(nodes))
	var domains, split []string
	in := map[string][]string{}
	for _, node := range nodes {
		label := node
		if i := strings.IndexByte(node, '.'); i > 0 {
			label = node[:i]
		}
		domain := node[len(label):]
		if in[domain] == nil {
			domains = append(domains, domain)
		}
		in[domain] = append(in[domain], label)
	}
	for _, domain := range domains {
		for _, part := range partsOf(hostlist.Fold(in[domain])) {
			split = append(split, part+domain)
		}
	}
	if len(split) < len(whole) {
		return split
	}
	return whole
}

var part = regexp.MustCompile(`(?:[^,\[]|\[[^]]*\])+`)

func partsOf(list string) []string { return part.FindAllString(list, -1) }

// nodesValue matches the key nodes of a [[group]] and its value.
var nodesValue = regexp.MustCompile(`(?m)^(\s*["']?nodes["']?[ \t]*=[ \t]*)("""[\s\S]*?"""|'''[\s\S]*?'''|"[^"\n]*"|'[^'\n]*')`)

// Edit replaces the old groups with groups in the text of a configuration. sections holds the text of each old group.
// In existing text, only the node lists change. The notes report comments that were deleted with their group.
func Edit(head string, sections []string, old, groups []config.Group) (text string, notes []string, err error) {
	var b strings.Builder
	b.WriteString(head)
	rest := slices.Clone(groups)
	for i, previous := range old {
		section := sections[i]
		at := slices.IndexFunc(rest, func(g config.Group) bool { return g.ID == previous.ID })
		if at < 0 {
			if comments := comment.FindAllString(section, -1); comments != nil {
				notes = append(notes, fmt.Sprintf("group %d: its comments were removed: %.200s", previous.ID, strings.Join(comments, " ")))
			}
			continue
		}
		if now := rest[at].Nodes; !slices.Equal(now, previous.Nodes) {
			value := nodesValue.FindStringSubmatchIndex(section)
			if value == nil {
				return "", nil, fmt.Errorf(`group %d: write its nodes on a separate line, as in nodes = "cn[001-064]"`, previous.ID)
			}
			section = section[:value[4]] + quoted(now) + section[value[5]:]
		}
		rest = slices.Delete(rest, at, at+1)
		b.WriteString(section)
	}
	if len(rest) > 0 {
		kept := b.String()
		ends := strings.Count(kept[len(strings.TrimRight(kept, "\r\n")):], "\n")
		more := strings.Repeat("\n", max(0, 2-ends)) + Format(rest)
		if strings.Contains(head, "\r\n") {
			more = strings.ReplaceAll(more, "\n", "\r\n")
		}
		b.WriteString(more)
	}
	return b.String(), notes, nil
}

var comment = regexp.MustCompile(`(?m)#[^\r\n]*`)
