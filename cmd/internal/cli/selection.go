package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"rollcall/cmd/internal/host/names"
	"rollcall/view"
	"rollcall/view/hostlist"
	"rollcall/view/publish"
)

// selection filters the members of a view by name and by state. The zero value selects all members.
type selection struct {
	nodeset    string
	stateNames []string
	// requested holds the names as they were given. Nil selects all nodes, and an empty slice selects none.
	requested []string
	nodes     map[string]bool // nodes holds the resolved names. It is nil until resolveIn has run.
	states    []view.State
}

func (s *selection) flags(a *app, c *cobra.Command) {
	s.nodesFlag(a, c, "show only the nodes in `NODESET`; an empty set selects none")
	c.Flags().StringSliceVarP(&s.stateNames, "state", "s", nil, "show only nodes in these `STATES`, such as alive,stale")
	completeFlag(c, "state", someOf(stateNames()...))
}

func (s *selection) nodesFlag(a *app, c *cobra.Command, usage string) {
	c.Flags().StringVarP(&s.nodeset, "nodes", "w", "", usage)
	completeFlag(c, "nodes", a.completeNodes())
}

// parse validates the flags. An empty --nodes selects no node, because it usually comes from a script that found none.
func (s *selection) parse(c *cobra.Command) error {
	if c.Flags().Changed("nodes") {
		list, err := expand(s.nodeset)
		if err != nil {
			return err
		}
		s.requested = append([]string{}, list...)
	}
	s.states = nil
	if c.Flags().Changed("state") && len(s.stateNames) == 0 {
		s.stateNames = []string{""}
	}
	for _, word := range s.stateNames {
		state, err := parseState(word)
		if err != nil {
			return err
		}
		s.states = append(s.states, state)
	}
	return nil
}

// expand expands a node set that was given as an argument.
func expand(nodeset string) ([]string, error) {
	list, err := hostlist.Expand(nodeset)
	if err != nil {
		return nil, fmt.Errorf("nodes %.80q: %w", nodeset, err)
	}
	return list, nil
}

// expandNonEmpty is like expand, but rejects an empty set.
func expandNonEmpty(nodeset string) ([]string, error) {
	list, err := expand(nodeset)
	if err == nil && len(list) == 0 {
		err = fmt.Errorf("the node set %q is empty; name at least one node", nodeset)
	}
	return list, err
}

// resolveIn resolves the requested names against the members of d and the names in more. Unknown names cause a warning,
// or an error if no name is known.
func (s *selection) resolveIn(a *app, d *publish.Document, more ...string) error {
	if s.requested == nil || s.nodes != nil {
		return nil
	}
	resolved, err := resolve(s.requested, append(memberNames(d), more...))
	if err != nil && len(resolved) > 0 {
		a.note("%v", err)
		err = nil
	}
	s.nodes = make(map[string]bool, len(resolved))
	for _, name := range resolved {
		s.nodes[name] = true
	}
	return err
}

// resolveSelection fetches the view and resolves the selection's names against it.
func (a *app) resolveSelection(ctx context.Context, s *selection, more ...string) error {
	if s.requested == nil || s.nodes != nil {
		return nil
	}
	d, err := a.client().View(ctx)
	if err != nil {
		return err
	}
	return s.resolveIn(a, d, more...)
}

// resolveNames resolves names against the daemon's view. It returns an error if any name is unknown.
func (a *app) resolveNames(ctx context.Context, requested []string) ([]string, error) {
	d, err := a.client().View(ctx)
	if err != nil {
		return nil, err
	}
	return resolve(requested, memberNames(d))
}

func memberNames(d *publish.Document) []string {
	list := make([]string, len(d.Members))
	for i := range d.Members {
		list[i] = d.Members[i].Name
	}
	return list
}

// resolve maps the requested names to known nodes, and returns an error that lists the unknown names. If no node is
// known, as when the daemon cannot read its configuration, it returns the names unchanged.
func resolve(requested, all []string) (resolved []string, err error) {
	if len(all) == 0 {
		return requested, nil
	}
	known := make(map[string]bool, len(all))
	for _, name := range all {
		known[name] = true
	}
	hosts := names.Hosts{} // The index is built only if a name has no exact match.
	var unknown []string
	for _, name := range requested {
		if known[name] {
			resolved = append(resolved, name)
			continue
		}
		if len(hosts) == 0 {
			for node := range known {
				hosts.Add(node)
			}
		}
		if node := hosts.Find(name); node != "" {
			resolved = append(resolved, node)
		} else {
			unknown = append(unknown, name)
		}
	}
	if len(unknown) > 0 {
		sorted := hostlist.Sorted(all)
		i, _ := slices.BinarySearchFunc(sorted, unknown[0], hostlist.Compare)
		// Among equally similar names, prefer the one that sorts just before the unknown name.
		slices.Reverse(sorted[:i])
		hint := names.Suggest(unknown[0], sorted)
		if hint == "" {
			hint = "; rollcall view lists the nodes"
		}
		err = fmt.Errorf("no node %.200s%s", hostlist.Fold(unknown), hint)
	}
	return resolved, err
}

func parseState(word string) (view.State, error) {
	var state view.State
	if err := state.UnmarshalText([]byte(word)); err != nil {
		return 0, fmt.Errorf("unknown state %q; use one of %s", word, strings.Join(stateNames(), ", "))
	}
	return state, nil
}

func stateNames() (all []string) {
	for s := range view.States {
		all = append(all, s.String())
	}
	return all
}

func (s *selection) matches(name string, state view.State) bool {
	return s.hasName(name) && (s.states == nil || slices.Contains(s.states, state))
}

func (s *selection) hasName(name string) bool { return s.requested == nil || s.nodes[name] }

// filter returns the document with only the selected members, and without findings about other nodes.
func (s *selection) filter(d publish.Document) publish.Document {
	members := []publish.Member{}
	for _, m := range d.Members {
		if s.matches(m.Name, m.State) {
			members = append(members, m)
		}
	}
	d.Members, d.Counts = members, publish.Count(members)
	if s.requested != nil {
		d.Findings = slices.DeleteFunc(slices.Clone(d.Findings), s.excludes)
	}
	return d
}

// excludes reports whether a finding names only nodes that were not requested.
func (s *selection) excludes(f publish.Finding) bool {
	return len(f.Nodes) > 0 && !slices.ContainsFunc(f.Nodes, func(name string) bool { return s.nodes[name] })
}

// names returns the selected members. If no state was requested, it returns only members that are in the view.
func (s *selection) names(d *publish.Document) []string {
	var names []string
	for _, m := range d.Members {
		if s.matches(m.Name, m.State) && (s.states != nil || m.Incarnation != "") {
			names = append(names, m.Name)
		}
	}
	return names
}
