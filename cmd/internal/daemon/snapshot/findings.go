package snapshot

import (
	"reflect"
	"slices"

	"rollcall/view/publish"
)

// Findings holds the cluster's findings. It is immutable.
type Findings struct {
	List    []publish.Finding // List is sorted by publish.Finding.Compare. It is nil if the findings are unknown.
	Omitted int               // Omitted is the number of further faults that exceeded a limit.

	lastKnown []publish.Finding // lastKnown is the newest List that was not nil.
}

// About returns the findings that concern a node or its group.
func (known Findings) About(node string, group uint16) (list []publish.Finding) {
	for _, f := range known.List {
		if f.Concerns(node, group) {
			list = append(list, f)
		}
	}
	return list
}

// KnownFindings returns the findings that were published last.
func (state *State) KnownFindings() Findings {
	if known := state.findings.Load(); known != nil {
		return *known
	}
	return Findings{}
}

// FindingsChange is the difference between two lists of findings.
type FindingsChange struct{ Appeared, Cleared []publish.Finding }

// SetFindings publishes the cluster's findings with the next check for each. It returns the faults that appeared and
// cleared, which exclude those whose codes or measurements changed. If findings is nil, they are unknown, which clears
// no fault. Only one goroutine may call it.
func (state *State) SetFindings(findings []publish.Finding, omitted int) FindingsChange {
	list := slices.Clone(findings)
	slices.SortFunc(list, publish.Finding.Compare)
	list = slices.CompactFunc(list, func(a, b publish.Finding) bool { return a.Compare(b) == 0 })
	for i := range list {
		list[i].NextCheck = nextCheck(&list[i])
	}
	before, after := state.KnownFindings(), Findings{List: list, Omitted: omitted, lastKnown: list}
	if list == nil {
		after.lastKnown = before.lastKnown
	}
	if reflect.DeepEqual(before, after) {
		return FindingsChange{}
	}
	state.findings.Store(&after)
	state.Raise()
	return CompareFindings(before.lastKnown, after.lastKnown)
}

// CompareFindings returns the difference between two values of Findings.List.
func CompareFindings(before, after []publish.Finding) FindingsChange {
	return FindingsChange{Appeared: without(after, before), Cleared: without(before, after)}
}

// without returns the findings of list that name no fault of the sorted list others.
func without(list, others []publish.Finding) (rest []publish.Finding) {
	for _, f := range list {
		if _, found := slices.BinarySearchFunc(others, f, publish.Finding.Compare); !found {
			rest = append(rest, f)
		}
	}
	return rest
}
