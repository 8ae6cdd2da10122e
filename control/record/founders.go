package record

import (
	"cmp"
	"slices"

	"rollcall/control/rules"
)

// FounderList is the identity of a cluster and the founders on which it has agreed. Configuration files only ask for
// a list, so a node with an old file cannot count a majority that no longer is one.
//
// The list changes by joint consensus, as Raft changes its voters. The root is the proposer, and the founders' disks
// are the acceptors (see Advance). The zero value belongs to a cluster that an older release has started. Its nodes
// count by their files until the root has made its own file the first list.
type FounderList struct {
	// Drawn is the cluster's identity. It is only a proposal while Names is empty (see Identity).
	Drawn Identity `json:"identity,omitzero"`
	// Names lists the founders in sorted order.
	Names []string `json:"names,omitempty"`
	// Next lists the founders that are about to replace Names. Until they have, every majority must be one of both.
	Next []string `json:"next,omitempty"`
	// Version orders the values of the fields above.
	Version Stamp `json:"version,omitzero"`
	// Promised is the latest version that a root has prepared to propose. Earlier roots cannot finish a change.
	Promised Stamp `json:"promised,omitzero"`
}

// Stamp identifies the term of a root and, unless Serial is 0, a value that this root proposes.
type Stamp struct {
	Instance uint32       `json:"instance"`
	Ballot   rules.Ballot `json:"ballot"`
	Serial   uint32       `json:"serial,omitempty"`
}

func (s Stamp) compare(o Stamp) int {
	return cmp.Or(cmp.Compare(s.Instance, o.Instance), cmp.Compare(s.Ballot, o.Ballot), cmp.Compare(s.Serial, o.Serial))
}

// FirstList returns the list with which a lifetime begins if no earlier list counts.
func FirstList(identity Identity, names []string, l Lifetime) FounderList {
	return FounderList{Drawn: identity, Names: sorted(names), Version: Stamp{Instance: l.Instance, Ballot: rules.NewBallot(l.Generation, 0, 0)}}
}

func sorted(names []string) []string { return slices.Sorted(slices.Values(names)) }

// Identity returns the cluster's identity, or 0 if the founders have not agreed on one yet.
func (l *FounderList) Identity() Identity {
	if len(l.Names) == 0 {
		return 0
	}
	return l.Drawn
}

// Is reports whether exactly the named nodes are the founders, and no change is under way.
func (l *FounderList) Is(names []string) bool {
	isMissing := func(name string) bool { return !l.Has(name) }
	return len(l.Next) == 0 && len(l.Names) == len(names) && !slices.ContainsFunc(names, isMissing)
}

// Has reports whether the named node is a founder, or is about to become one.
func (l *FounderList) Has(name string) bool {
	return slices.Contains(l.Names, name) || slices.Contains(l.Next, name)
}

// MayChange reports whether a root has begun a change whose proposal this list does not show yet.
func (l *FounderList) MayChange() bool { return l.Promised.compare(l.Version) > 0 }

// Equal reports whether two lists have the same value and the same promise.
func (l *FounderList) Equal(o *FounderList) bool { return l.key() == o.key() }

// listKey identifies a FounderList. No two values of one cluster have the same version.
type listKey struct {
	drawn, agreed     Identity
	version, promised Stamp
}

func (l *FounderList) key() listKey { return listKey{l.Drawn, l.Identity(), l.Version, l.Promised} }

// IsOlder reports whether o is a later value of the same cluster's list. An agreed identity outranks any proposed one.
func (l *FounderList) IsOlder(o *FounderList) bool {
	later := cmp.Or(cmp.Compare(o.Identity(), l.Identity()), o.Version.compare(l.Version), cmp.Compare(o.Drawn, l.Drawn)) > 0
	return later && !l.Identity().Contradicts(o.Identity())
}

// Merge returns the later value of two lists with the later promise. It returns l if o belongs to another cluster.
func (l FounderList) Merge(o *FounderList) FounderList {
	if l.Identity().Contradicts(o.Identity()) {
		return l
	}
	promised := slices.MaxFunc([]Stamp{l.Promised, o.Promised}, Stamp.compare)
	if l.IsOlder(o) {
		l = *o
	}
	l.Promised = promised
	return l
}

// Quorums returns the lists of which each must have a majority. That is the configured list if there is no other.
func (l *FounderList) Quorums(configured []string) Quorums {
	if q := slices.DeleteFunc(Quorums{l.Names, l.Next}, func(names []string) bool { return len(names) == 0 }); len(q) > 0 {
		return q
	}
	return Quorums{configured}
}

// Advance returns the next value on the way to the wanted list, or l itself if the root must wait. The argument term
// is the root's term, and identity is for a cluster that has none. The holders are the founders that have l on disk
// together with the voters of the root's view, and the supporters are those of them whose files ask for wanted.
//
// Before each value, majorities of the founders promise its version and reveal any later value. This is the first phase
// of Paxos. One promise for the whole term would be safe, but a new founder could then not tell that the root may have
// listed it (see MayChange). A change takes two values:
//  1. The root proposes wanted as Next, if majorities of the old and the new founders ask for it. If it has inherited
//     a Next, it proposes that again in its own term instead.
//  2. Next becomes Names.
func (l FounderList) Advance(term Stamp, identity Identity, wanted []string, holders, supporters []Holder) FounderList {
	quorums, isOwn := l.Quorums(wanted), l.Version.compare(term) > 0
	term.Serial = max(l.Version.Serial+1, l.Promised.Serial) // From here on, term is the version of the next value.
	switch {
	case l.Promised.compare(term) < 0:
		l.Promised = term
		return l
	case l.Promised != term || !quorums.AreMetBy(holders):
		return l
	case len(l.Next) == 0:
		if !append(quorums, wanted).AreMetBy(supporters) {
			return l
		}
		l.Drawn, l.Next = cmp.Or(l.Drawn, identity), sorted(wanted)
	case isOwn:
		l.Names, l.Next = l.Next, nil
	}
	l.Version = term
	return l
}

// Holder is a node that keeps a record on disk. Former is Owner.Node of that record.
type Holder struct{ Name, Former string }

// In returns the name under which the holder counts in a list. A renamed founder counts under its former name.
func (h Holder) In(names []string) string {
	if !slices.Contains(names, h.Name) && slices.Contains(names, h.Former) {
		return h.Former
	}
	return h.Name
}

// WithHolder adds a holder to a set, which it may modify.
func WithHolder(holders []Holder, h Holder) []Holder {
	return append(slices.DeleteFunc(holders, func(o Holder) bool { return o == h }), h)
}

// Count returns how many of the named founders are among the holders.
func Count(names []string, holders []Holder) (count int) {
	for _, name := range names {
		if slices.ContainsFunc(holders, func(h Holder) bool { return h.In(names) == name }) {
			count++
		}
	}
	return count
}

// Quorums is a set of lists of founders.
type Quorums [][]string

// AreMetBy reports whether the holders include a majority of every list.
func (q Quorums) AreMetBy(holders []Holder) bool {
	return !slices.ContainsFunc(q, func(names []string) bool { return 2*Count(names, holders) <= len(names) })
}

// Names returns the founders of all lists in sorted order.
func (q Quorums) Names() []string { return slices.Compact(sorted(slices.Concat(q...))) }
