package command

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

// Selection filters the members of a view by name and by state. The zero value selects all members.
type Selection struct {
	nodeset    string
	stateNames []string
	// Requested holds the names as they were given. Nil selects all nodes, and an empty slice selects none.
	Requested []string
	Nodes     map[string]bool // Nodes holds the resolved names. It is nil until ResolveIn has run.
	states    []view.State
}

// Flags adds --nodes and --state to a command.
func (s *Selection) Flags(a *App, c *cobra.Command) {
	s.NodesFlag(a, c, "show only the nodes in `NODESET`; an empty set selects none")
	c.Flags().StringSliceVarP(&s.stateNames, "state", "s", nil, "show only nodes in these `STATES`, such as alive,stale")
	CompleteFlag(c, "state", SomeOf(StateNames()...))
}

// NodesFlag adds only --nodes to a command.
func (s *Selection) NodesFlag(a *App, c *cobra.Command, usage string) {
	c.Flags().StringVarP(&s.nodeset, "nodes", "w", "", usage)
	CompleteFlag(c, "nodes", a.CompleteNodes())
}

// Parse validates the flags. An empty --nodes selects no node, because it usually comes from a script that found none.
func (s *Selection) Parse(c *cobra.Command) error {
	if c.Flags().Changed("nodes") {
		list, err := expand(s.nodeset)
		if err != nil {
			return err
		}
		s.Requested = append([]string{}, list...)
	}
	s.states = nil
	if c.Flags().Changed("state") && len(s.stateNames) == 0 {
		s.stateNames = []string{""}
	}
	for _, word := range s.stateNames {
		state, err := ParseState(word)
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

// ExpandNonEmpty is like expand, but rejects an empty set.
func ExpandNonEmpty(nodeset string) ([]string, error) {
	list, err := expand(nodeset)
	if err == nil && len(list) == 0 {
		err = fmt.Errorf("the node set %q is empty; name at least one node", nodeset)
	}
	return list, err
}

// ResolveIn resolves the requested names against the members of d and the names in more. Unknown names cause a warning,
// or an error if no name is known.
func (s *Selection) ResolveIn(a *App, d *publish.Document, more ...string) error {
	if s.Requested == nil || s.Nodes != nil {
		return nil
	}
	resolved, err := Resolve(s.Requested, append(MemberNames(d), more...))
	if err != nil && len(resolved) > 0 {
		a.Note("%v", err)
		err = nil
	}
	s.Nodes = make(map[string]bool, len(resolved))
	for _, name := range resolved {
		s.Nodes[name] = true
	}
	return err
}

// ResolveSelection fetches the view and resolves the selection's names against it.
func (a *App) ResolveSelection(ctx context.Context, s *Selection, more ...string) error {
	if s.Requested == nil || s.Nodes != nil {
		return nil
	}
	d, err := a.Client().View(ctx)
	if err != nil {
		return err
	}
	return s.ResolveIn(a, d, more...)
}

// ResolveNames resolves names against the daemon's view. It returns an error if any name is unknown.
func (a *App) ResolveNames(ctx context.Context, requested []string) ([]string, error) {
	d, err := a.Client().View(ctx)
	if err != nil {
		return nil, err
	}
	return Resolve(requested, MemberNames(d))
}

// MemberNames returns the names of all nodes that d lists.
func MemberNames(d *publish.Document) []string {
	list := make([]string, len(d.Members))
	for i := range d.Members {
		list[i] = d.Members[i].Name
	}
	return list
}

// Resolve maps the requested names to known nodes, and returns an error that lists the unknown names. If no node is
// known, as when the daemon cannot read its configuration, it returns the names unchanged.
func Resolve(requested, all []string) (resolved []string, err error) {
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

// ParseState returns the state with the given name. Its error lists all names.
func ParseState(word string) (view.State, error) {
	var state view.State
	if err := state.UnmarshalText([]byte(word)); err != nil {
		return 0, fmt.Errorf("unknown state %q; use one of %s", word, strings.Join(StateNames(), ", "))
	}
	return state, nil
}

// StateNames returns the names of all node states.
func StateNames() (all []string) {
	for s := range view.States {
		all = append(all, s.String())
	}
	return all
}

// Matches reports whether a node in the given state is selected.
func (s *Selection) Matches(name string, state view.State) bool {
	return s.HasName(name) && (s.states == nil || slices.Contains(s.states, state))
}

// HasName reports whether --nodes selects a node.
func (s *Selection) HasName(name string) bool { return s.Requested == nil || s.Nodes[name] }

// Filter returns the document with only the selected members, and without findings about other nodes.
func (s *Selection) Filter(d publish.Document) publish.Document {
	members := []publish.Member{}
	for _, m := range d.Members {
		if s.Matches(m.Name, m.State) {
			members = append(members, m)
		}
	}
	d.Members, d.Counts = members, publish.Count(members)
	if s.Requested != nil {
		d.Findings = slices.DeleteFunc(slices.Clone(d.Findings), s.excludes)
	}
	return d
}

// excludes reports whether a finding names only nodes that were not requested.
func (s *Selection) excludes(f publish.Finding) bool {
	return len(f.Nodes) > 0 && !slices.ContainsFunc(f.Nodes, func(name string) bool { return s.Nodes[name] })
}

// Names returns the selected members. If no state was requested, it returns only members that are in the view.
func (s *Selection) Names(d *publish.Document) []string {
	var names []string
	for _, m := range d.Members {
		if s.Matches(m.Name, m.State) && (s.states != nil || m.Incarnation != "") {
			names = append(names, m.Name)
		}
	}
	return names
}
