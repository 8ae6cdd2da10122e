package snapshot

import (
	"slices"
	"time"
)

// A cluster that was away returns group by group (see protocol.ReturnTime). The nodes that its first view lacks may
// have failed, or may be about to return. Their departures are therefore only presumed, and count once their time is
// over.

// Presumption describes a departure that was not observed, but inferred from the views before and after a gap. It is
// immutable.
type Presumption struct {
	Seen  time.Time // Seen is the time of the last view that is known to contain the node.
	Until time.Time // Until is the end of the node's time to come back.
	// Booting is set if all nodes may have lost power, so that the time to come back includes a boot.
	Booting bool
}

// IsAwaited reports whether the departure is presumed, and the node still has time to come back.
func (d *Departed) IsAwaited() bool { return d.Presumed != nil && time.Now().Before(d.Presumed.Until) }

// WasAwaySince reports whether the cluster was away between an earlier view and this one.
func (sv *View) WasAwaySince(earlier *View) bool {
	return sv.header.Instance != earlier.header.Instance || sv.header.Generation != earlier.header.Generation
}

// Instance returns the instance to which the view belongs.
func (sv *View) Instance() uint32 { return sv.header.Instance }

// WithPresumption returns a copy of the view in which p applies to the departures of the members of an earlier view.
// Nodes that were still awaited when the gap began get as much time as those members.
func (sv *View) WithPresumption(earlier *View, gapBegan time.Time, p *Presumption) *View {
	gone := sv.Gone()
	for i, d := range gone {
		if _, wasMember := earlier.JoinedAt(d.Identity); wasMember {
			gone[i].Presumed = p
		} else if old := d.Presumed; old != nil && gapBegan.Before(old.Until) && old.Until.Before(p.Until) {
			gone[i].Presumed = &Presumption{Seen: old.Seen, Until: p.Until, Booting: old.Booting || p.Booting}
		}
	}
	return sv.WithHistory(sv.Since(), gone)
}

// WithoutMembers returns a copy of the view that contains only its departures.
func (sv *View) WithoutMembers() *View {
	return &View{At: sv.At, header: sv.header, groups: splitByGroup(nil, nil, sv.Gone())}
}

// WaitEnds returns the times at which awaited nodes begin to count as gone, each time once.
func (sv *View) WaitEnds() (ends []time.Time) {
	for _, d := range sv.Gone() {
		if d.IsAwaited() && !slices.ContainsFunc(ends, d.Presumed.Until.Equal) {
			ends = append(ends, d.Presumed.Until)
		}
	}
	return ends
}

// lastEvidence returns the time of the newest fact about the node that the departure rests on.
func (d *Departed) lastEvidence() time.Time {
	if d.Presumed != nil {
		return d.Presumed.Seen
	}
	return d.At
}

// mergeDepartures combines what this daemon and another one know about the last departure of one node.
func mergeDepartures(own, other Departed) Departed {
	isSame := own.Incarnation == other.Incarnation
	preferOther := other.lastEvidence().After(own.lastEvidence())
	if isSame && own.Presumed != nil && other.Presumed != nil { // Both describe one gap, and one daemon has waited longer.
		preferOther = other.Presumed.Until.Before(own.Presumed.Until)
	}
	if isSame && own.Presumed == nil { // This daemon has seen the departure itself.
		preferOther = false
	}
	merged := own
	if preferOther {
		merged = other
	}
	if isSame { // An incarnation that has left never returns. Only this daemon knows whether the group is still out.
		merged.Left, merged.Whole = own.Left || other.Left, own.Whole
	}
	return merged
}
