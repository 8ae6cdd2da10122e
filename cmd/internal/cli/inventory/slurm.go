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

	"rollcall/cmd/internal/names"
	"rollcall/control"
	"rollcall/view/hostlist"
)

// TopologyMax is how many bytes a topology file may have.
const TopologyMax = 8 << 20

const switchesMax = 1 << 16

// switchLine is one line of a topology file.
type switchLine struct {
	number   int // of the line
	name     string
	nodes    []string // of a leaf
	switches []string // of a switch above others
	parent   string
}

// ReadSlurm reads a topology.conf of Slurm, for topology/tree (SwitchName=), topology/block (BlockName=) or
// topology/ring (RingName=), or the same in a topology.yaml, which may have several topologies: that of the name, or
// without one the cluster's. It returns the leaf switches in the order of the tree.
func ReadSlurm(text, topology string) ([]Rack, error) {
	if len(text) > TopologyMax {
		return nil, fmt.Errorf("topology of %d bytes, at most %d", len(text), TopologyMax)
	}
	text, err := decode(text)
	if err != nil {
		return nil, err
	}
	var p problems
	var lines []switchLine
	switch {
	case yamlStart.MatchString(text):
		if lines, err = p.listed(text, topology); err != nil {
			return nil, err
		}
	case topology != "":
		return nil, fmt.Errorf("a topology.conf has one topology, and no name for it: leave out %q", topology)
	default:
		lines = p.switches(text)
	}
	known := map[string]*switchLine{}
	owner := map[string]*switchLine{}
	for i := range lines {
		l := &lines[i]
		if other := known[l.name]; other != nil {
			p.at(l.number, "%s is described in line %d already", l.name, other.number)
			continue
		}
		known[l.name] = l
		p.own(l, owner)
	}
	if len(owner) == 0 && len(p) == 0 {
		return nil, errors.New("topology names no node; is it a topology.conf with SwitchName= and Nodes=, or a topology.yaml with switch: and nodes:?")
	}
	for i := range lines {
		for _, name := range lines[i].switches {
			below := known[name]
			if below == nil {
				p.at(lines[i].number, "no switch %s%s", name, names.Suggest(name, slices.Sorted(maps.Keys(known))))
			} else if below.parent == "" { // of several spines the first
				below.parent = lines[i].name
			}
		}
	}
	if err := p.err(); err != nil {
		return nil, err
	}
	return leaves(lines, known), nil
}

// own gives a switch its nodes, each once, and tells of those that are on others.
func (p *problems) own(l *switchLine, owner map[string]*switchLine) {
	var order []string // of the others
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
		p.at(l.number, "%s %s on %s already; leave %s on one leaf switch", hostlist.Fold(on[name]), are, name, it)
	}
}

// leaves walks the tree from its tops, each switch once, so that neighbours in the fabric
// follow each other. A ring of switches has no top: what it holds comes last.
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

// switches reads the lines that describe switches, blocks or rings.
func (p *problems) switches(text string) (found []switchLine) {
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

func (l *switchLine) set(key, value string) (err error) {
	switch strings.ToLower(key) {
	case "switchname":
		l.name, err = value, validSwitch(value)
	case "blockname", "ringname": // those that follow each other are neighbours
		l.name, l.parent, err = value, strings.ToLower(key), validSwitch(value)
	case "nodes":
		if strings.EqualFold(value, "ALL") {
			return errors.New("Nodes=ALL names no node: write their names")
		}
		if l.nodes, err = hostlist.Expand(value); err == nil {
			err = validNames(l.nodes)
		}
	case "switches":
		l.switches, err = hostlist.Expand(value)
	case "linkspeed", "blocksizes": // says nothing about who is where
	default:
		err = fmt.Errorf("unknown key %.80q; known are SwitchName, BlockName, RingName, Nodes, Switches, LinkSpeed and BlockSizes", key)
	}
	return err
}

// validSwitch refuses a name that took in what follows it, and so would hide the nodes there.
func validSwitch(name string) error {
	if strings.ContainsFunc(name, func(r rune) bool { return r == '=' || unicode.IsSpace(r) }) {
		return fmt.Errorf("bad name %.80q: look for a quote too many, or a blank that is no plain one", name)
	}
	return nil
}

// validNames says which name could not be a node's.
func validNames(names []string) error {
	for _, name := range names {
		if err := control.ValidName(name); err != nil {
			return err
		}
	}
	return nil
}

// problemsMax is how many problems are told at once.
const problemsMax = 20

// problems are all that is wrong with a topology, so that one look mends it.
type problems []problem

type problem struct {
	line int
	what string
}

func (p *problems) at(line int, format string, args ...any) {
	*p = append(*p, problem{line, fmt.Sprintf(format, args...)})
}

// err tells the first problems by line.
func (p problems) err() error {
	slices.SortStableFunc(p, func(a, b problem) int { return a.line - b.line })
	var errs []error
	for i, problem := range p {
		if i == problemsMax {
			errs = append(errs, fmt.Errorf("and %d problems more", len(p)-i))
			break
		}
		errs = append(errs, fmt.Errorf("topology line %d: %s", problem.line, problem.what))
	}
	return errors.Join(errs...)
}

// others are files that may be taken for a topology, by what is in them.
var others = []struct {
	like *regexp.Regexp
	what string
}{
	{regexp.MustCompile(`\x00`), "is no UTF-8 text: save it as UTF-8"},
	{regexp.MustCompile(`(?im)^\s*\w+Name=\S+ (Level|BlockIndex)=`), "is the output of scontrol show topology, which may be cut short: give topology.conf itself"},
	{regexp.MustCompile(`(?im)^\s*(NodeName|PartitionName|ClusterName|SlurmctldHost)\s*=`), "is a slurm.conf: give the topology.conf beside it, or the nodes, with --from hostlist"},
}

// decode gives the text that Slurm would see, or says what the file is instead.
func decode(text string) (string, error) {
	text = strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(strings.TrimPrefix(text, "\ufeff"))
	for _, o := range others {
		if o.like.MatchString(text) {
			return "", errors.New("topology " + o.what)
		}
	}
	return text, nil
}

// line is one of a configuration of Slurm, without its comment, and with those that a backslash at the end adds.
type line struct {
	number int // of the first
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

// beforeComment cuts a line at the first # that no backslash stands before.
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

// pairs calls each with the keys and values of a line.
func (l *line) pairs(p *problems, each func(key, value string)) {
	rest := strings.TrimSpace(l.text)
	if file := include.FindStringSubmatch(rest); file != nil {
		p.at(l.number, "%.80s is not read: put its lines in the place of this one", file[1])
		return
	}
	for rest != "" {
		m := pair.FindStringSubmatch(rest)
		if m == nil {
			p.at(l.number, "%.80q is not KEY=VALUE; a list with blanks in it needs quotes", strings.Fields(rest)[0])
			return
		}
		each(m[1], m[2]+m[3])
		rest = rest[len(m[0]):]
	}
}

// yamlMax is how many bytes a topology.yaml may have, which takes longer to read. 63,488 names of 30 letters fit.
const yamlMax = 2 << 20

// yamlStart is how the first line begins that says something, where a file is a topology.yaml: with a list.
var yamlStart = regexp.MustCompile(`\A(\s*(#.*)?\n)*\s*[-\[{%]`)

// kinds are the topologies that name switches, or what is like them, each with the key of its list.
var kinds = [][2]string{{"tree", "switches"}, {"block", "blocks"}, {"ring", "rings"}}

// inConf is what topology.conf calls the keys of such a list.
var inConf = map[string]string{
	"switch": "SwitchName", "block": "BlockName", "ring": "RingName", "children": "Switches", "nodes": "Nodes",
}

// listed reads the switches, blocks or rings of one topology in a topology.yaml.
func (p *problems) listed(text, wanted string) ([]switchLine, error) {
	if len(text) > yamlMax {
		return nil, fmt.Errorf("topology.yaml of %d bytes, at most %d", len(text), yamlMax)
	}
	var doc yaml.Node
	text = strings.ToValidUTF8(text, "\ufffd") // a comment may have been saved otherwise; names have no such letters
	if err := yaml.Unmarshal([]byte(text), &doc); err != nil {
		return nil, fmt.Errorf("topology %s", strings.TrimPrefix(err.Error(), "yaml: "))
	}
	if len(doc.Content) == 0 || doc.Content[0].Kind != yaml.SequenceNode {
		return nil, errors.New("topology is no list of topologies, as a topology.yaml is")
	}
	chosen, err := choose(doc.Content[0].Content, wanted)
	if err != nil {
		return nil, err
	}
	for _, kind := range kinds {
		if of := valueOf(chosen, kind[0]); of != nil {
			return p.parts(valueOf(of, kind[1])), nil
		}
	}
	return nil, fmt.Errorf("topology line %d: %s names no switches: choose another with --topology, or give the nodes, with --from hostlist",
		chosen.Line, nameOf(chosen))
}

// choose finds the topology of a name; without one that which Slurm takes for the whole cluster: the first that is
// marked so, or the first.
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

// valueOf is what a map has for a key; nil: nothing, or it is no map. Of several the last counts, as for Slurm.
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

// parts reads the list of a topology.
func (p *problems) parts(list *yaml.Node) (found []switchLine) {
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
			p.at(part.Line, "%.80q is no switch with a name and nodes", part.Value)
			continue
		}
		for i := 0; i < len(part.Content); i += 2 {
			key, value := part.Content[i], part.Content[i+1]
			if err := l.take(key.Value, value); err != nil {
				p.at(key.Line, "%v", err)
			}
		}
		if l.name == "" {
			p.at(part.Line, "no name: write switch: NAME, or block: NAME")
			continue
		}
		found = append(found, l)
	}
	return found
}

// take sets what a key of topology.yaml says; nodes and children may be a hostlist, or a list of them.
func (l *switchLine) take(key string, value *yaml.Node) error {
	known, ok := inConf[key]
	if !ok {
		return fmt.Errorf("unknown key %.80q; known are switch, block, ring, children and nodes", key)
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
		return nil
	}
	return l.set(known, strings.Join(words, ","))
}
