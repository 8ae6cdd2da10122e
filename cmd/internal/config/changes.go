package config

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
)

// Changed returns the sorted names of the keys that are written differently in other, or nil if both configurations
// have the same effect. A key of a table has a name such as "virtual.cpus", and all groups count as the key "group".
//
// Changed compares the decoded files and the whole structs, not a list of keys, so it cannot miss a new key or table.
func (c *Config) Changed(other *Config) []string {
	if reflect.DeepEqual(c.withoutSpelling(), other.withoutSpelling()) {
		return nil
	}
	changed := map[string]bool{}
	for _, written := range []map[string]string{c.written, other.written} {
		for key := range written {
			if c.written[key] != other.written[key] {
				changed[key] = true
			}
		}
	}
	if c.Node != other.Node { // The name changes with the host name, even if the file stays the same.
		changed["node"] = true
	}
	return slices.Sorted(maps.Keys(changed))
}

// writtenValues returns the text of each key that a decoded file or a flag sets.
func writtenValues(doc map[string]any, flags map[string]string) map[string]string {
	written := map[string]string{}
	for name, value := range doc {
		table, isTable := value.(map[string]any)
		if !isTable {
			written[name] = fmt.Sprintf("%#v", value)
		}
		for key, value := range table {
			written[name+"."+key] = fmt.Sprintf("%#v", value)
		}
	}
	maps.Copy(written, flags)
	return written
}

// withoutSpelling returns a copy without the fields that only record how the other fields were written. If such a
// field is missing here, Changed reports a new spelling as a change, which only causes a needless restart.
func (c *Config) withoutSpelling() Config {
	effect := *c
	effect.written, effect.host, effect.named = nil, "", false
	effect.founders, effect.prefer, effect.avoid, effect.Virtual.hosts = "", "", "", ""
	effect.contacts, effect.rpc, effect.normallyOff = nil, "", ""
	effect.Groups = slices.Clone(c.Groups)
	for i := range effect.Groups {
		effect.Groups[i].nodes = ""
	}
	return effect
}
