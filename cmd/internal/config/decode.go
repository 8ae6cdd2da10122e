package config

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/BurntSushi/toml"

	"rollcall/cmd/internal/host/names"
)

// problemsMax is the maximum number of problems that are reported together.
const problemsMax = 20

// problems collects the errors in a configuration, each with its location.
type problems struct {
	path    string
	lines   [][]byte
	flags   map[string]string
	purpose purpose
	found   []error

	ids   []string    // ids holds the id of each group as text, or "" if it is missing.
	nodes []string    // nodes holds all names in the inventory.
	hosts names.Hosts // hosts indexes the same names.
}

// purpose says why a file is read, which determines how strictly it is checked.
type purpose uint8

const (
	forNode    purpose = iota // This host will run with the file.
	forCluster                // This host need not be a node.
	forGroups                 // As forCluster, and keys may name nodes that are in no group yet.
)

func (p *problems) empty() bool { return len(p.found) == 0 }

func (p *problems) err() error {
	if n := len(p.found); n > problemsMax {
		p.found = append(p.found[:problemsMax], fmt.Errorf("%s: and %d more problems", p.path, n-problemsMax))
	}
	return errors.Join(p.found...)
}

// atKey records a problem with a top-level key. If a flag set the key, the message names the flag.
func (p *problems) atKey(key, format string, args ...any) {
	what := fmt.Sprintf(format, args...)
	if _, ok := p.flags[key]; ok {
		p.found = append(p.found, fmt.Errorf("--%s: %s", strings.ReplaceAll(key, "_", "-"), what))
		return
	}
	p.add(p.line(atTop, key), key, what)
}

// inGroup records a problem with a key of the [[group]] at the given index. The message names the group by its id.
func (p *problems) inGroup(group int, key, format string, args ...any) {
	p.add(p.line(group, key), strings.TrimSpace("group "+p.ids[group])+": "+key, fmt.Sprintf(format, args...))
}

func (p *problems) add(line int, key, what string) {
	place := p.path
	if line > 0 {
		place += ":" + strconv.Itoa(line)
	}
	p.found = append(p.found, fmt.Errorf("%s: %.80s: %s", place, key, what))
}

var (
	groupHeader = regexp.MustCompile(`^\s*\[\[\s*["']?group["']?\s*\]\]`)
	virtHeader  = regexp.MustCompile(`^\s*\[\s*["']?virtual["']?\s*\]`)
	anyHeader   = regexp.MustCompile(`^\s*\[`)
	keyOfLine   = regexp.MustCompile(`^\s*["']?([A-Za-z0-9_-]+)["']?\s*[.=]`)
)

// These values identify the tables other than [[group]], which are identified by their index.
const (
	atTop = -1 - iota
	inVirtual
	elsewhere
)

// line returns the line number of a key in the given table. If the key is missing, it returns the line of the table's
// header, or 0 for the top level. The TOML decoder does not report positions, so line scans the text again. The result
// can be wrong if a multi-line string contains something that looks like a key.
func (p *problems) line(table int, key string) int {
	at, groups, found := atTop, 0, 0
	for i, l := range p.lines {
		switch {
		case anyHeader.Match(l):
			switch {
			case groupHeader.Match(l):
				at = groups
				groups++
			case virtHeader.Match(l):
				at = inVirtual
			default:
				at = elsewhere
			}
			whole := at >= 0 && key == "group" || at == inVirtual && key == "virtual"
			if at == table || table == atTop && whole && found == 0 {
				found = i + 1
			}
		case at == table:
			if m := keyOfLine.FindSubmatch(l); m != nil && string(m[1]) == key {
				return i + 1
			}
		}
	}
	return found
}

// decode reads the text of the file and the flags into c.
func (p *problems) decode(c *Config, text []byte) {
	var doc map[string]any
	if _, err := toml.NewDecoder(bytes.NewReader(text)).Decode(&doc); err != nil {
		if syntax, ok := errors.AsType[toml.ParseError](err); ok {
			err = errors.New(strings.TrimSuffix(syntax.Message, "."))
			p.found = append(p.found, fmt.Errorf("%s:%d: %w", p.path, syntax.Position.Line, err))
			return
		}
		p.found = append(p.found, fmt.Errorf("%s: %w", p.path, err))
		return
	}
	c.written = writtenValues(doc, p.flags)
	flags := maps.Clone(p.flags)
	var keys []string
	for i := range Keys {
		k := &Keys[i]
		keys = append(keys, k.Name)
		value, ok := doc[k.Name]
		delete(doc, k.Name)
		if s, set := flags[k.Name]; set {
			delete(flags, k.Name)
			if err := k.set(c, s); err != nil {
				p.atKey(k.Name, "%v", err)
			}
			continue // The flag overrides the file, even if the file's value is invalid.
		}
		if !ok {
			continue
		}
		if s, err := flagText(value, k.kind); err != nil {
			p.atKey(k.Name, "%v", err)
		} else if err := k.set(c, s); err != nil {
			p.atKey(k.Name, "%v", err)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(flags)) {
		p.found = append(p.found, fmt.Errorf("cannot set unknown key %.80q%s", name, names.Suggest(name, keys)))
	}
	p.decodeGroups(c, doc)
	delete(doc, "group")
	p.decodeVirtual(c, doc)
	for _, name := range slices.Sorted(maps.Keys(doc)) {
		near := names.Suggest(name, append(keys, "virtual", "group"))
		p.add(p.findAnywhere(name), name, "unknown key"+cmp.Or(near, "; the keys are "+strings.Join(keys, ", ")+", [virtual] and [[group]]"))
	}
}

// findAnywhere returns the line number of an unexpected key or table, or 0 if it finds none.
func (p *problems) findAnywhere(name string) int {
	if n := p.line(atTop, name); n > 0 {
		return n
	}
	for i, l := range p.lines {
		if anyHeader.Match(l) && bytes.Contains(l, []byte(name)) {
			return i + 1
		}
	}
	return 0
}

func (p *problems) decodeGroups(c *Config, doc map[string]any) {
	tables, err := tablesOf(doc["group"])
	if err != nil {
		p.add(p.findAnywhere("group"), "group", err.Error())
		return
	}
	if len(tables) > GroupsMax {
		p.atKey("group", "%d groups, but at most %d are allowed", len(tables), GroupsMax)
		return
	}
	c.Groups, p.ids = make([]Group, len(tables)), make([]string, len(tables))
	for i, t := range tables {
		id, given := t["id"]
		c.Groups[i].hasID = given
		if number, whole := id.(int64); whole {
			p.ids[i] = strconv.FormatInt(number, 10)
		}
		decodeTable(t, groupKeys, &c.Groups[i], func(key, format string, args ...any) { p.inGroup(i, key, format, args...) })
	}
}

// decodeTable stores the values of a table in to. It calls report for each invalid value and each unknown key.
func decodeTable[T any](table map[string]any, keys []key[T], to *T, report func(key, format string, args ...any)) {
	var known []string
	for _, k := range keys {
		known = append(known, k.Name)
		value, given := table[k.Name]
		delete(table, k.Name)
		if !given {
			continue
		}
		s, err := flagText(value, k.kind)
		if err == nil {
			err = k.set(to, s)
		}
		if err != nil {
			report(k.Name, "%v", err)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(table)) {
		report(name, "unknown key%s", adviseOnKey(name, known))
	}
}

// adviseOnKey returns the advice for an unknown key of a table, given the keys of that table.
func adviseOnKey(name string, known []string) string {
	near := names.Suggest(name, known)
	if isTopLevel := slices.ContainsFunc(Keys, func(k Key) bool { return k.Name == name }); isTopLevel && near == "" {
		return " here; move the line above the first [[group]] and [virtual]"
	}
	return cmp.Or(near, "; the keys are "+strings.Join(known, ", "))
}

// tablesOf accepts [[group]] tables or the equivalent inline array.
func tablesOf(v any) ([]map[string]any, error) {
	switch v := v.(type) {
	case nil:
		return nil, errors.New("none; add a [[group]] with id and nodes")
	case []map[string]any:
		return v, nil
	case []any:
		tables := make([]map[string]any, len(v))
		for i := range v {
			t, ok := v[i].(map[string]any)
			if !ok {
				return nil, errors.New("must be written as [[group]]")
			}
			tables[i] = t
		}
		return tables, nil
	}
	return nil, errors.New("must be written as [[group]]")
}

// flagText converts a decoded TOML value to the text that the corresponding flag would take.
func flagText(v any, k kind) (string, error) {
	switch v := v.(type) {
	case string:
		if k == text {
			return v, nil
		}
	case int64:
		if k == number {
			return strconv.FormatInt(v, 10), nil
		}
	case []any:
		if k != list {
			break
		}
		ss := make([]string, len(v))
		for i := range v {
			s, ok := v[i].(string)
			if !ok {
				return "", errors.New("must be " + kindNames[k])
			}
			if s == "" || strings.Contains(s, ",") {
				return "", fmt.Errorf("bad entry %.80q; each entry must be one name, without commas", s)
			}
			ss[i] = s
		}
		return strings.Join(ss, ","), nil
	}
	return "", errors.New("must be " + kindNames[k])
}

// ParseSize parses a size such as 2G, 512M or 2GiB and returns it in bytes. Units are powers of 1024.
func ParseSize(s string) (uint64, error) {
	digits := strings.TrimRight(s, "KMGTiBkmgtb ")
	n, err := strconv.ParseUint(digits, 10, 64)
	unit := strings.TrimSuffix(strings.TrimSuffix(strings.ToUpper(strings.TrimSpace(s[len(digits):])), "B"), "I")
	power := strings.Index("KMGT", unit)
	if unit == "" {
		power = -1
	}
	shift := 10 * (power + 1)
	if err != nil || len(unit) > 1 || unit != "" && power < 0 || n > math.MaxUint64>>shift {
		return 0, fmt.Errorf("bad size %.80q; write for example 512M or 2G", s)
	}
	return n << shift, nil
}
