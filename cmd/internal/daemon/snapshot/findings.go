package snapshot

import (
	"reflect"
	"slices"

	"rollcall/view/publish"
)

// KnownFindings returns the cluster's findings in the order of publish.Finding.Compare. It returns nil until this
// daemon has received them. The caller must not modify the result.
func (state *State) KnownFindings() []publish.Finding {
	if list := state.findings.Load(); list != nil {
		return *list
	}
	return nil
}

// FindingsChange is the difference between two lists of findings.
type FindingsChange struct{ Appeared, Cleared []publish.Finding }

// SetFindings publishes the cluster's findings with the next check for each. It returns the faults that appeared and
// cleared, which exclude those whose measurements changed. Only one goroutine may call it.
func (state *State) SetFindings(findings []publish.Finding) FindingsChange {
	list := append([]publish.Finding{}, findings...)
	slices.SortFunc(list, publish.Finding.Compare)
	list = slices.CompactFunc(list, func(a, b publish.Finding) bool { return a.Compare(b) == 0 })
	for i := range list {
		list[i].NextCheck = nextCheck(&list[i])
	}
	before := state.KnownFindings()
	if reflect.DeepEqual(before, list) {
		return FindingsChange{}
	}
	state.findings.Store(&list)
	state.Raise()
	return CompareFindings(before, list)
}

// CompareFindings returns the difference between two results of KnownFindings.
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
