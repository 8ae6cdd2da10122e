package degraded

import (
	"cmp"
	"slices"
	"strings"

	"rollcall/view/hostlist"
)

const (
	// accusersEnough is the number of nodes whose claims against a peer suffice without that peer's own claim.
	accusersEnough = 3
	// listedHosts is the number of nodes with the same fault that are always listed by name.
	listedHosts = 8
)

// summarize merges the claims of a group with size members. It returns at most claimsMax claims, and the number of
// claims that did not fit. It reorders its argument. predates reports whether a failed check is older than a shared
// failure of the same check.
func summarize(claims []claim, size int, predates func(claim) bool) (summary []claim, omitted int) {
	slices.SortStableFunc(claims, func(a, b claim) int { return cmp.Or(compareSubjects(a, b), cmp.Compare(a.Node, b.Node)) })
	claims = slices.CompactFunc(claims, isSameClaim)
	var merged, named []claim
	for _, same := range runs(claims, func(a, b claim) bool { return compareSubjects(a, b) == 0 }) {
		most := 2*len(same) > size
		switch extent := same[0].Extent; {
		case extent == extentPeer:
			named = append(named, same[:min(len(same), accusersEnough)]...)
		case extent == extentAll && !(most && len(same) > 1), extent == extentHost && !(most && len(same) > listedHosts):
			named = append(named, same...)
		case extent == extentHost:
			shared, own := mergeFailures(same, predates)
			merged, named = append(merged, shared), append(named, own...)
		default:
			merged = append(merged, merge(same))
		}
		if same[0].isRemote() && len(same) <= listedHosts {
			named = append(named, same...) // The fault may be that of these nodes, so the root also needs their names.
		}
	}
	summary = append(merged, named...)
	return summary[:min(len(summary), claimsMax)], max(len(summary)-claimsMax, 0)
}

// mergeFailures merges the claims of the many nodes that fail one check. It also returns the claims of the nodes that
// have a fault of their own, because they failed much earlier or are among a few with another message.
func mergeFailures(claims []claim, predates func(claim) bool) (shared claim, own []claim) {
	var names []string
	lead := 0
	for _, c := range claims { // This vote finds the message of the majority, if there is one.
		if names = append(names, c.Node); lead == 0 {
			shared = c
		}
		if lead--; isSameFailure(c.Symptom, shared.Symptom) {
			lead += 2
		}
	}
	shared.Node, shared.Count, shared.Failing = "", total(claims), hostlist.Fold(names)
	if len(shared.Failing) > TextMax {
		shared.Failing = strings.ToValidUTF8(shared.Failing[:TextMax-3], "") + "..."
	}
	others := slices.DeleteFunc(slices.Clone(claims), func(c claim) bool { return isSameFailure(c.Symptom, shared.Symptom) })
	return shared, slices.DeleteFunc(slices.Clone(claims), func(c claim) bool {
		return !predates(c) && (len(others) > listedHosts || !slices.Contains(others, c))
	})
}

// merge returns one claim that stands for several. It has the most common code, and the median loss for that code.
func merge(claims []claim) claim {
	claims = slices.Clone(claims)
	slices.SortStableFunc(claims, func(a, b claim) int { return cmp.Or(cmp.Compare(a.Code, b.Code), cmp.Compare(a.Loss, b.Loss)) })
	common := slices.MaxFunc(runs(claims, func(a, b claim) bool { return a.Code == b.Code }), func(a, b []claim) int { return len(a) - len(b) })
	c := common[len(common)/2]
	c.Node, c.Count = "", total(claims)
	return c
}

// total returns the number of nodes that make the claims.
func total(claims []claim) (n int) {
	for i := range claims {
		n = min(n+claims[i].Count, countMax)
	}
	return n
}

// runs splits list into its longest runs of equal elements.
func runs[T any](list []T, equal func(a, b T) bool) (parts [][]T) {
	for len(list) > 0 {
		n := 1
		for n < len(list) && equal(list[0], list[n]) {
			n++
		}
		parts, list = append(parts, list[:n]), list[n:]
	}
	return parts
}
