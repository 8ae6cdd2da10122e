package config

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strings"

	"rollcall/view/hostlist"
)

// sharedValueMax is the length in bytes above which Shared replaces a value with its hash.
const sharedValueMax = 60

// unsharedKeys lists the keys that Shared omits. Nodes with different values of cluster cannot talk to each other,
// profile only sets other keys, and the remaining keys concern only their own host.
var unsharedKeys = strings.Fields(`cluster profile node address attach pacer key_file socket http state_dir pin_dir hooks hook_timeout
	log_level ksoftirqd cpus priority`)

// Shared returns the effective values of the keys that should be the same on all nodes. Two files that differ only in
// spelling or order give the same result. A new key is shared unless unsharedKeys lists it.
func (c *Config) Shared() map[string]string {
	shared := map[string]string{}
	for _, k := range Keys {
		if !slices.Contains(unsharedKeys, k.Name) {
			shared[k.Name] = k.show(c)
		}
	}
	if len(c.Virtual.Hosts) > 0 {
		for _, k := range virtualKeys {
			shared["virtual."+k.Name] = k.show(&c.Virtual)
		}
	}
	var groups []string
	for _, g := range c.Groups {
		groups = append(groups, strings.Join(strings.Fields(fmt.Sprintf("%d:%s %s %s", g.ID, hostlist.Fold(g.Nodes), g.Name, g.Transport)), " "))
	}
	sorted := func(list []string) []string { return slices.Sorted(slices.Values(list)) }
	for key, value := range map[string]any{
		"group": sorted(groups), "founders": hostlist.Fold(c.Founders), "prefer": hostlist.Fold(c.Prefer), "avoid": hostlist.Fold(c.Avoid),
		"interfaces": len(c.Interfaces), "transport": c.transport, "rpc": c.RPC.Port(), "contacts": sorted(c.contacts),
		"check_paths": sorted(c.CheckPaths), "virtual.hosts": hostlist.Fold(c.Virtual.Hosts),
		"normally_off": hostlist.Fold(slices.Collect(maps.Keys(c.NormallyOff))),
	} {
		shared[key] = fmt.Sprint(value)
	}
	for key, value := range shared {
		if len(value) > sharedValueMax {
			shared[key] = fmt.Sprintf("hash %.6x", sha256.Sum256([]byte(value)))
		}
	}
	return shared
}
