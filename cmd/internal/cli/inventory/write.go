package inventory

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"rollcall/cmd/internal/config"
	"rollcall/view/hostlist"
)

// Format writes groups as the configuration has them.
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

// width is where lines end that are too long for one.
const width = 100

// quoted is a list of nodes as the configuration has it: on several lines where one would be too long.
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

// folded is the shortest list of the nodes, part by part. The configuration may have text behind a bracket, which Slurm
// does not read: so names with a domain are folded before it, where that is shorter.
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

// nodesValue is what a [[group]] has for its nodes.
var nodesValue = regexp.MustCompile(`(?m)^(\s*["']?nodes["']?[ \t]*=[ \t]*)("""[\s\S]*?"""|'''[\s\S]*?'''|"[^"\n]*"|'[^'\n]*')`)

// Edit puts groups in the place of old ones in the text of a configuration, which has a section for each. Of the lines
// that were there only the nodes change. The notes tell of comments that go with their group.
func Edit(head string, sections []string, old, groups []config.Group) (text string, notes []string, err error) {
	var b strings.Builder
	b.WriteString(head)
	rest := slices.Clone(groups)
	for i, was := range old {
		section := sections[i]
		at := slices.IndexFunc(rest, func(g config.Group) bool { return g.ID == was.ID })
		if at < 0 {
			if comments := comment.FindAllString(section, -1); comments != nil {
				notes = append(notes, fmt.Sprintf("group %d: its comments are gone: %.200s", was.ID, strings.Join(comments, " ")))
			}
			continue
		}
		if now := rest[at].Nodes; !slices.Equal(now, was.Nodes) {
			value := nodesValue.FindStringSubmatchIndex(section)
			if value == nil {
				return "", nil, fmt.Errorf(`group %d: write its nodes on a line of their own, as in nodes = "cn[001-064]"`, was.ID)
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
