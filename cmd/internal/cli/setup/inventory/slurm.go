package inventory

import (
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"go.yaml.in/yaml/v3"

	"rollcall/cmd/internal/host/names"
	"rollcall/cmd/internal/host/textfile"
	"rollcall/control/rules"
	"rollcall/view/hostlist"
)

// TopologyMax is the maximum size of a topology file in bytes.
const TopologyMax = 8 << 20

const switchesMax = 1 << 16

// NoSwitchesError is the error for a topology that is well formed, but places no node on a switch.
type NoSwitchesError string

func (e NoSwitchesError) Error() string { return string(e) }

// switchLine describes one switch, block or ring of a topology file.
type switchLine struct {
	number   int // number is the line number.
	name     string
	nodes    []string // nodes is set for a leaf switch.
	switches []string // switches lists the switches directly below this one.
	parent   string
	seen     []string // seen lists the settings that the line has already made.
}

// ReadSlurm parses a Slurm topology and returns its leaf switches in tree order. The text is a topology.conf for
// topology/tree (SwitchName=), topology/block (BlockName=) or topology/ring (RingName=), or the equivalent
// topology.yaml. In a topology.yaml, the argument topology selects one by name, and "" selects the cluster's default.
func ReadSlurm(text, topology string) ([]Rack, error) {
	if len(text) > TopologyMax {
		return nil, fmt.Errorf("the topology has %d bytes, but at most %d are allowed", len(text), TopologyMax)
	}
	text, err := decode(text)
	if err != nil {
		return nil, err
	}
	var p problems
	var lines []switchLine
	switch {
	case yamlStart.MatchString(text):
		if lines, err = p.parseYAML(text, topology); err != nil {
			return nil, err
		}
	case topology != "":
		return nil, fmt.Errorf("a topology.conf has only one, unnamed topology; remove --topology %q", topology)
	default:
		lines = p.parseConf(text)
	}
	known := map[string]*switchLine{}
	owner := map[string]*switchLine{}
	for i := range lines {
		l := &lines[i]
		if other := known[l.name]; other != nil {
			p.at(l.number, "%s is already defined in line %d", l.name, other.number)
			continue
		}
		known[l.name] = l
		p.claimNodes(l, owner)
	}
	if len(owner) == 0 && len(p) == 0 {
		return nil, NoSwitchesError(
			"the topology contains no node; expected a topology.conf with SwitchName= and Nodes=, or a topology.yaml with the keys switch and nodes")
	}
	for i := range lines {
		for _, name := range lines[i].switches {
			below := known[name]
			if below == nil {
				p.at(lines[i].number, "no switch %s%s", name, names.Suggest(name, slices.Sorted(maps.Keys(known))))
			} else if below.parent == "" { // If there are several spines, the first one is the parent.
				below.parent = lines[i].name
			}
		}
	}
	if err := p.err(); err != nil {
		return nil, err
	}
	return leaves(lines, known), nil
}

// claimNodes assigns the nodes of l to it and drops duplicates. It records a problem for nodes that are already on
// another switch.
func (p *problems) claimNodes(l *switchLine, owner map[string]*switchLine) {
	var order []string // order lists the other switches as they are first seen.
	on := map[string][]string{}
	l.nodes = slices.DeleteFunc(l.nodes, func(node string) bool {
		other := owner[node]
		if other == nil {
			owner[node] = l
		} else if other != l {
			if on[other.name] == nil {
				order = append(order, other.name)
			}
			on[other.name] = append(on[other.name], node)
		}
		return other != nil
	})
	for _, name := range order {
		are, it := "are", "each"
		if len(on[name]) == 1 {
			are, it = "is", "it"
		}
		p.at(l.number, "%s %s already on %s; keep %s on only one leaf switch", hostlist.Fold(on[name]), are, name, it)
	}
}

// leaves walks the tree depth-first from its roots, so that neighbors in the fabric are adjacent in the result. A cycle
// of switches has no root, so its nodes come last.
func leaves(lines []switchLine, known map[string]*switchLine) []Rack {
	var racks []Rack
	seen := map[string]bool{}
	var pending []*switchLine
	walk := func(top *switchLine) {
		pending = append(pending, top)
		for len(pending) > 0 {
			l := pending[len(pending)-1]
			pending = pending[:len(pending)-1]
			if seen[l.name] {
				continue
			}
			seen[l.name] = true
			if len(l.nodes) > 0 {
				racks = append(racks, Rack{Name: l.name, Parent: l.parent, Nodes: l.nodes})
			}
			for _, name := range slices.Backward(l.switches) {
				pending = append(pending, known[name])
			}
		}
	}
	for i := range lines {
		if lines[i].parent == "" {
			walk(&lines[i])
		}
	}
	for i := range lines {
		walk(&lines[i])
	}
	return racks
}

// parseConf parses the lines of a topology.conf that define switches, blocks or rings.
func (p *problems) parseConf(text string) (found []switchLine) {
	for _, l := range linesOf(text) {
		s := switchLine{number: l.number}
		l.pairs(p, func(key, value string) {
			if err := s.set(key, value); err != nil {
				p.at(l.number, "%v", err)
			}
		})
		switch {
		case s.name != "":
			found = append(found, s)
		case s.nodes != nil || s.switches != nil:
			p.at(l.number, "no SwitchName= or BlockName=")
		}
		if len(found) > switchesMax {
			p.at(l.number, "more than %d switches", switchesMax)
			return nil
		}
	}
	return found
}

// checkRepeated rejects a key that would overwrite an earlier one of the same switch, because nodes would be lost
// silently. All keys that set the name count as one.
func (l *switchLine) checkRepeated(key string) error {
	setting := strings.ToLower(key)
	switch setting {
	case "switchname", "blockname", "ringname":
		setting = "name"
	case "nodes", "switches":
	default:
		return nil
	}
	switch {
	case !slices.Contains(l.seen, setting):
		l.seen = append(l.seen, setting)
		return nil
	case setting == "name":
		return fmt.Errorf("%s gives %.80s a second name; define each switch separately", key, l.name)
	}
	return fmt.Errorf("%s is given twice, and Slurm uses only the last one; merge the two lists", key)
}

func (l *switchLine) set(key, value string) (err error) {
	if err := l.checkRepeated(key); err != nil {
		return err
	}
	switch strings.ToLower(key) {
	case "switchname":
		l.name, err = value, validSwitch(value)
	case "blockname", "ringname": // Consecutive blocks or rings count as neighbors.
		l.name, l.parent, err = value, strings.ToLower(key), validSwitch(value)
	case "nodes":
		if strings.EqualFold(value, "ALL") {
			return errors.New("Nodes=ALL is not supported; list the nodes")
		}
		if l.nodes, err = hostlist.Expand(value); err == nil {
			err = validNames(l.nodes)
		}
	case "switches":
		l.switches, err = hostlist.Expand(value)
	case "linkspeed", "blocksizes": // These keys do not affect the placement of nodes.
	default:
		err = fmt.Errorf("unknown key %.80q; the keys are SwitchName, BlockName, RingName, Nodes, Switches, LinkSpeed and BlockSizes", key)
	}
	return err
}

// validSwitch rejects a name that has swallowed the rest of its line, because the nodes on that line would be lost.
func validSwitch(name string) error {
	if strings.ContainsFunc(name, func(r rune) bool { return r == '=' || unicode.IsSpace(r) }) {
		return fmt.Errorf("bad name %.80q; check for a stray quote or a non-breaking space", name)
	}
	return nil
}

// validNames returns an error for the first invalid node name.
func validNames(names []string) error {
	for _, name := range names {
		if err := rules.ValidName(name); err != nil {
			return err
		}
	}
	return nil
}

// problemsMax is the maximum number of problems that are reported together.
const problemsMax = 20

// problems collects the errors in a topology, so that the user can fix them all in one pass.
type problems []problem

type problem struct {
	line int
	what string
}

func (p *problems) at(line int, format string, args ...any) {
	*p = append(*p, problem{line, fmt.Sprintf(format, args...)})
}

// err returns the first problemsMax problems, sorted by line.
func (p problems) err() error {
	slices.SortStableFunc(p, func(a, b problem) int { return a.line - b.line })
	var errs []error
	for i, problem := range p {
		if i == problemsMax {
			errs = append(errs, fmt.Errorf("and %d more problems", len(p)-i))
			break
		}
		errs = append(errs, fmt.Errorf("topology line %d: %s", problem.line, problem.what))
	}
	return errors.Join(errs...)
}

// wrongFiles recognizes, by their contents, the files that users mistake for a topology.
var wrongFiles = []struct {
	like *regexp.Regexp
	what string
}{
	{regexp.MustCompile(`\x00`), "is not UTF-8 text; save it as UTF-8"},
	{regexp.MustCompile("(?m)^[ \t]*(```|~~~)"), "contains a Markdown code fence; remove the lines that start with ``` or ~~~"},
	{regexp.MustCompile(`(?im)^\s*\w+Name=\S+ (Level|BlockIndex)=`),
		"is the output of scontrol show topology, which may be truncated; use topology.conf itself"},
	{slurmConfLine, "is a slurm.conf; use the topology.conf next to it, or list the nodes with --from hostlist"},
}

// normalize decodes the contents of a file, and converts all line endings to \n.
func normalize(text string) string {
	return strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(string(textfile.Decode([]byte(text))))
}

// decode normalizes a topology. It fails if the text is some other kind of file.
func decode(text string) (string, error) {
	text = normalize(text)
	for _, o := range wrongFiles {
		if o.like.MatchString(text) {
			return "", errors.New("topology " + o.what)
		}
	}
	return text, nil
}

// line is a logical line of a Slurm configuration, without comments and joined with its continuation lines.
type line struct {
	number int // number is that of the first physical line.
	text   string
}

func linesOf(text string) (list []line) {
	joined := false
	for i, t := range strings.Split(text, "\n") {
		t, more := strings.CutSuffix(strings.TrimRight(beforeComment(t), " \t\f\v"), `\`)
		if joined {
			list[len(list)-1].text += t
		} else {
			list = append(list, line{i + 1, t})
		}
		joined = more
	}
	return list
}

// beforeComment cuts a line at the first # that is not escaped with a backslash.
func beforeComment(text string) string {
	for i := range len(text) {
		if text[i] == '#' && (i == 0 || text[i-1] != '\\') {
			return text[:i]
		}
	}
	return text
}

var (
	pair    = regexp.MustCompile(`^([A-Za-z0-9_.]+)\s*=\s*(?:"([^"]*)"|(\S+))(?:\s+|$)`)
	include = regexp.MustCompile(`(?i)^include\s+(\S+)`)
)

// pairs calls each for every KEY=VALUE pair in the line.
func (l *line) pairs(p *problems, each func(key, value string)) {
	rest := strings.TrimSpace(l.text)
	if file := include.FindStringSubmatch(rest); file != nil {
		p.at(l.number, "Include is not supported; replace this line with the contents of %.80s", file[1])
		return
	}
	for rest != "" {
		m := pair.FindStringSubmatch(rest)
		if m == nil {
			p.at(l.number, "%.80q is not KEY=VALUE; a list that contains spaces needs quotes", strings.Fields(rest)[0])
			return
		}
		each(m[1], m[2]+m[3])
		rest = rest[len(m[0]):]
	}
}

// yamlMax is the maximum size of a topology.yaml in bytes. It is below TopologyMax because YAML is slower to parse, but
// 63,488 names of 30 characters fit.
const yamlMax = 2 << 20

// yamlStart matches a file whose first significant line starts a YAML document or list.
var yamlStart = regexp.MustCompile(`\A(\s*(#.*)?\n)*[\s\p{Zs}]*[-\[{%]`)

// unusualSpace matches a line with a non-ASCII space outside a comment. YAML takes such a space for text, so its parser
// would report a problem on another line.
var unusualSpace = regexp.MustCompile(`(?m)^[^#\n]*[^\P{Zs} ]`)

// kinds lists the topology types that group nodes, each with the key of its list.
var kinds = [][2]string{{"tree", "switches"}, {"block", "blocks"}, {"ring", "rings"}}

// inConf maps the keys of such a list to their names in topology.conf.
var inConf = map[string]string{
	"switch": "SwitchName", "block": "BlockName", "ring": "RingName", "children": "Switches", "nodes": "Nodes",
}

// parseYAML parses the switches, blocks or rings of one topology in a topology.yaml.
func (p *problems) parseYAML(text, wanted string) ([]switchLine, error) {
	if len(text) > yamlMax {
		return nil, fmt.Errorf("the topology.yaml has %d bytes, but at most %d are allowed", len(text), yamlMax)
	}
	var doc yaml.Node
	text = strings.ToValidUTF8(text, "\ufffd") // A comment may use another encoding. Names are always ASCII.
	if found := unusualSpace.FindStringIndex(text); found != nil {
		return nil, fmt.Errorf("topology line %d: contains a non-breaking or other non-ASCII space; replace it with an ordinary space",
			1+strings.Count(text[:found[0]], "\n"))
	}
	if err := yaml.Unmarshal([]byte(text), &doc); err != nil {
		return nil, fmt.Errorf("topology %s", strings.TrimPrefix(err.Error(), "yaml: "))
	}
	if len(doc.Content) == 0 || doc.Content[0].Kind != yaml.SequenceNode {
		return nil, errors.New("a topology.yaml must be a list of topologies")
	}
	chosen, err := choose(doc.Content[0].Content, wanted)
	if err != nil {
		return nil, err
	}
	p.checkOnlyOne(chosen, "tree", "block", "ring")
	for _, kind := range kinds {
		if of := valueOf(chosen, kind[0]); of != nil {
			p.checkOnlyOne(of, kind[1])
			return p.parseYAMLList(valueOf(of, kind[1])), nil
		}
	}
	return nil, NoSwitchesError(fmt.Sprintf(
		"topology line %d: %s defines no switches; select another with --topology, or list the nodes with --from hostlist",
		chosen.Line, nameOf(chosen)))
}

// checkOnlyOne records a problem if a YAML mapping contains more than one of the keys, or one of them twice. Only one
// value would be read, so the nodes in the others would be lost silently.
func (p *problems) checkOnlyOne(m *yaml.Node, keys ...string) {
	var first *yaml.Node
	for i := 0; m.Kind == yaml.MappingNode && i < len(m.Content); i += 2 {
		switch key := m.Content[i]; {
		case !slices.Contains(keys, key.Value):
		case first == nil:
			first = key
		default:
			p.at(key.Line, "%s conflicts with %s in line %d; keep only one of them", key.Value, first.Value, first.Line)
		}
	}
}

// choose returns the topology with the wanted name. If wanted is empty, it follows Slurm and returns the first topology
// that is marked cluster_default, or else the first one.
func choose(topologies []*yaml.Node, wanted string) (*yaml.Node, error) {
	var all []string
	var marked *yaml.Node
	for _, t := range topologies {
		name := nameOf(t)
		if wanted != "" && name == wanted {
			return t, nil
		}
		all = append(all, name)
		if d := valueOf(t, "cluster_default"); marked == nil && d != nil && slices.Contains([]string{"true", "yes", "on"}, strings.ToLower(d.Value)) {
			marked = t
		}
	}
	switch {
	case len(topologies) == 0:
		return nil, errors.New("topology is an empty list")
	case wanted != "":
		return nil, fmt.Errorf("no topology %q among %.200s%s", wanted, strings.Join(all, ", "), names.Suggest(wanted, all))
	case marked != nil:
		return marked, nil
	}
	return topologies[0], nil
}

func nameOf(topology *yaml.Node) string {
	if name := valueOf(topology, "topology"); name != nil {
		return name.Value
	}
	return "a topology without a name"
}

// valueOf returns the value of a key, or nil if the key is missing or m is not a mapping. If the key is repeated, the
// last value counts, as it does for Slurm.
func valueOf(m *yaml.Node, key string) (value *yaml.Node) {
	if m == nil || m.Kind != yaml.MappingNode {
		return nil
	}
	for i := 0; i < len(m.Content); i += 2 {
		if m.Content[i].Value == key {
			value = m.Content[i+1]
		}
	}
	return value
}

// parseYAMLList parses the list of switches, blocks or rings of a topology.
func (p *problems) parseYAMLList(list *yaml.Node) (found []switchLine) {
	if list == nil {
		return nil
	}
	if len(list.Content) > switchesMax {
		p.at(list.Line, "more than %d switches", switchesMax)
		return nil
	}
	for _, part := range list.Content {
		l := switchLine{number: part.Line}
		if part.Kind != yaml.MappingNode {
			p.at(part.Line, "%.80q is not a switch with a name and nodes", part.Value)
			continue
		}
		for i := 0; i < len(part.Content); i += 2 {
			key, value := part.Content[i], part.Content[i+1]
			if err := l.setYAML(key.Value, value); err != nil {
				p.at(key.Line, "%v", err)
			}
		}
		if l.name == "" {
			p.at(part.Line, "no name; write switch: NAME or block: NAME")
			continue
		}
		found = append(found, l)
	}
	return found
}

// setYAML stores the value of a topology.yaml key. The keys nodes and children take a hostlist or a list of hostlists.
func (l *switchLine) setYAML(key string, value *yaml.Node) error {
	known, ok := inConf[key]
	if !ok {
		return fmt.Errorf("unknown key %.80q; the keys are switch, block, ring, children and nodes", key)
	}
	words := []string{value.Value}
	if value.Kind == yaml.SequenceNode {
		words = nil
		for _, v := range value.Content {
			words = append(words, v.Value)
		}
	}
	if value.Kind == yaml.AliasNode || value.Kind == yaml.MappingNode {
		return fmt.Errorf("%s: write a hostlist such as n[1-16]", key)
	}
	if value.Tag == "!!null" {
		return l.checkRepeated(known)
	}
	return l.set(known, strings.Join(words, ","))
}
