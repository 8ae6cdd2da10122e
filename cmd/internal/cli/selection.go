package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"rollcall/cmd/internal/names"
	"rollcall/view"
	"rollcall/view/hostlist"
	"rollcall/view/publish"
)

// selection is what of a view the user wants to see. The zero selection is everything.
type selection struct {
	nodeset string
	stated  []string
	asked   []string        // names as given; nil: all nodes, empty: none
	nodes   map[string]bool // those that asked means, once it was settled
	states  []view.State
}

func (s *selection) flags(a *app, c *cobra.Command) {
	s.nodesFlag(a, c, "only these nodes: a `nodeset` such as cn[001-064]; an empty one is nobody")
	c.Flags().StringSliceVarP(&s.stated, "state", "s", nil, "only nodes in these `states`, such as alive,stale")
	completes(c, "state", someOf(stateNames()...))
}

func (s *selection) nodesFlag(a *app, c *cobra.Command, usage string) {
	c.Flags().StringVarP(&s.nodeset, "nodes", "w", "", usage)
	completes(c, "nodes", a.offerNodes())
}

// read judges what the flags said. One that is given and empty selects nobody, as when a script found no node.
func (s *selection) read(c *cobra.Command) error {
	if c.Flags().Changed("nodes") {
		list, err := expand(s.nodeset)
		if err != nil {
			return err
		}
		s.asked = append([]string{}, list...)
	}
	s.states = nil
	if c.Flags().Changed("state") && len(s.stated) == 0 {
		s.stated = []string{""}
	}
	for _, word := range s.stated {
		state, err := parseState(word)
		if err != nil {
			return err
		}
		s.states = append(s.states, state)
	}
	return nil
}

// expand gives the names of an argument.
func expand(nodeset string) ([]string, error) {
	list, err := hostlist.Expand(nodeset)
	if err != nil {
		return nil, fmt.Errorf("nodes %.80q: %w", nodeset, err)
	}
	return list, nil
}

// some is expand where there must be a name.
func some(nodeset string) ([]string, error) {
	list, err := expand(nodeset)
	if err == nil && len(list) == 0 {
		err = fmt.Errorf("nodes %q: an empty set; name at least one node", nodeset)
	}
	return list, err
}

// settle finds out which nodes of a view, or more, the names mean. Names that no node has are told, and are an error if
// there is no other.
func (s *selection) settle(a *app, d *publish.Document, more ...string) error {
	if s.asked == nil || s.nodes != nil {
		return nil
	}
	meant, err := resolve(s.asked, append(memberNames(d), more...))
	if err != nil && len(meant) > 0 {
		a.note("%v", err)
		err = nil
	}
	s.nodes = make(map[string]bool, len(meant))
	for _, name := range meant {
		s.nodes[name] = true
	}
	return err
}

// settle asks the daemon for the nodes that a selection may mean.
func (a *app) settle(ctx context.Context, s *selection, more ...string) error {
	if s.asked == nil || s.nodes != nil {
		return nil
	}
	d, err := a.client().View(ctx)
	if err != nil {
		return err
	}
	return s.settle(a, d, more...)
}

// meant gives the nodes of the daemon's view that names stand for, or an error if one stands for none.
func (a *app) meant(ctx context.Context, asked []string) ([]string, error) {
	d, err := a.client().View(ctx)
	if err != nil {
		return nil, err
	}
	return resolve(asked, memberNames(d))
}

func memberNames(d *publish.Document) []string {
	list := make([]string, len(d.Members))
	for i := range d.Members {
		list[i] = d.Members[i].Name
	}
	return list
}

// resolve gives the nodes that names stand for, and an error with those that stand for none. A daemon that cannot read
// its configuration knows of nobody: then the names stay as they are.
func resolve(asked, there []string) (meant []string, err error) {
	if len(there) == 0 {
		return asked, nil
	}
	known := make(map[string]bool, len(there))
	for _, name := range there {
		known[name] = true
	}
	hosts := names.Hosts{} // the same, once a name is written otherwise
	var unknown []string
	for _, name := range asked {
		if known[name] {
			meant = append(meant, name)
			continue
		}
		if len(hosts) == 0 {
			for node := range known {
				hosts.Add(node)
			}
		}
		if node := hosts.Find(name); node != "" {
			meant = append(meant, node)
		} else {
			unknown = append(unknown, name)
		}
	}
	if len(unknown) > 0 {
		sorted := hostlist.Sorted(there)
		i, _ := slices.BinarySearchFunc(sorted, unknown[0], hostlist.Compare)
		slices.Reverse(sorted[:i]) // of those that are as near by their letters, the one before it in order is meant first
		hint := names.Suggest(unknown[0], sorted)
		if hint == "" {
			hint = ": rollcall view has the names"
		}
		err = fmt.Errorf("no node %.200s%s", hostlist.Fold(unknown), hint)
	}
	return meant, err
}

func parseState(word string) (view.State, error) {
	var state view.State
	if err := state.UnmarshalText([]byte(word)); err != nil {
		return 0, fmt.Errorf("state %q: give one of %s", word, strings.Join(stateNames(), ", "))
	}
	return state, nil
}

func stateNames() (all []string) {
	for s := range view.States {
		all = append(all, s.String())
	}
	return all
}

func (s *selection) takes(name string, state view.State) bool {
	return (s.asked == nil || s.nodes[name]) && (s.states == nil || slices.Contains(s.states, state))
}

// of returns the document with the selected members alone.
func (s *selection) of(d publish.Document) publish.Document {
	members := []publish.Member{}
	for _, m := range d.Members {
		if s.takes(m.Name, m.State) {
			members = append(members, m)
		}
	}
	d.Members, d.Counts = members, publish.Count(members)
	return d
}

// names lists the selected members; where no state was asked for, those in the view.
func (s *selection) names(d *publish.Document) []string {
	var names []string
	for _, m := range d.Members {
		if s.takes(m.Name, m.State) && (s.states != nil || m.Incarnation != "") {
			names = append(names, m.Name)
		}
	}
	return names
}
