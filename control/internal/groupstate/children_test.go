package groupstate

import (
	"testing"

	"rollcall/control/rules"
	"rollcall/view"
)

// groups is a roster of the leaders of two groups in their first generation.
var groups = &rules.Roster{Seats: []rules.Entry{{Slot: 0, Below: rules.NewBallot(1, 1, 0)}, {Slot: 1, Below: rules.NewBallot(1, 1, 0)}}}

// TestVectorNeverOlder: a new leader that does not know what the last view held composes none
// before every group's leader told it what the group decided, and it holds that.
func TestVectorNeverOlder(t *testing.T) {
	reports := map[uint16]*rules.Report{}
	told := func(slot uint16) *rules.Report { return reports[slot] }
	v := &Children{Cluster: "story", Level: 1}
	v.Offer(leafOf(0, 1, 5, "a"))
	v.Offer(leafOf(1, 1, 3, "b"))
	v.Adopt(&rules.Proposal{Seq: 9, Digest: 0xbad, New: rules.Of(0, 1, 248)}, groups, true)
	compose := func() bool {
		_, ok := v.Compose(2, 1, 10, rules.Of(0, 1, 248), 0, told)
		return ok
	}
	if compose() {
		t.Error("composed though nobody told anything")
	}
	reports[0] = &rules.Report{Generation: 1, Seq: 5}
	reports[1] = &rules.Report{Generation: 1, Seq: 4}
	if compose() {
		t.Error("composed of a content older than its leader told")
	}
	if !v.Offer(leafOf(1, 1, 4, "b", "c")) || v.Offer(leafOf(1, 1, 3, "b")) {
		t.Error("the newer content is not taken, or the older is")
	}
	if !compose() {
		t.Error("not composed, though all is known")
	}
	if changed, less := v.Changed(rules.Of(0, 1)); !changed || !less {
		t.Error("after a view that is not known the next is due")
	}
	v.Decide(1, rules.Of(0, 1, 248))
	if changed, _ := v.Changed(rules.Of(0, 1)); changed {
		t.Error("nothing changed")
	}
	v.Offer(leafOf(1, 1, 5, "b", "c", "d"))
	if changed, less := v.Changed(rules.Of(0, 1)); !changed || less {
		t.Errorf("one more: changed %v, less %v", changed, less)
	}
	v.Offer(leafOf(1, 1, 6, "b"))
	if changed, less := v.Changed(rules.Of(0, 1)); !changed || !less {
		t.Errorf("two less: changed %v, less %v", changed, less)
	}
}

// TestVectorKnownBase: a new leader that has the content of the last view goes on from it at once.
func TestVectorKnownBase(t *testing.T) {
	untold := func(uint16) *rules.Report { return nil }
	v := &Children{Cluster: "story", Level: 1}
	top := view.Compose("story", 2, 1, 0, 1, 9, []*view.Group{leafOf(0, 1, 5, "a"), leafOf(1, 1, 3, "b")})
	v.Learn(2, top)
	v.Adopt(&rules.Proposal{Seq: 9, Digest: top.Digest, New: rules.Of(0, 1)}, groups, false)
	v.Decide(1, rules.Of(0, 1))
	if v.Decided != top {
		t.Fatal("the view it adopted is not what it knows")
	}
	if digest, ok := v.Compose(2, 1, 10, rules.Of(0), 0, untold); !ok ||
		digest != view.Compose("story", 2, 1, 0, 1, 10, []*view.Group{leafOf(0, 1, 5, "a")}).Digest {
		t.Error("without one group it is not the rest")
	}
	v.Decide(2, rules.Of(0))
	if v.Offer(leafOf(1, 1, 3, "b")); v.At(1) == nil {
		t.Error("a group that is back and tells the same is not known")
	}
}

// TestVectorOfEarlierGeneration: a group that was out of the view, and told of itself meanwhile, comes in as what it is
// once it is formed anew.
func TestVectorOfEarlierGeneration(t *testing.T) {
	v := &Children{Cluster: "story", Level: 1}
	v.Offer(leafOf(0, 1, 5, "a"))
	v.Offer(leafOf(1, 1, 3, "b"))
	v.Decide(1, rules.Of(1))
	v.Offer(leafOf(0, 1, 6, "a", "c"))
	v.DropSuperseded(rules.Of(0, 1), &rules.Roster{
		Seats: []rules.Entry{{Slot: 0, Below: rules.NewBallot(2, 0, 0)}, {Slot: 1, Below: rules.NewBallot(1, 1, 0)}},
	})
	if v.At(0) != nil || v.At(1) == nil {
		t.Errorf("the next view holds %+v", v.Groups(rules.Of(0, 1)))
	}
	if now := leafOf(0, 2, 1, "a"); !v.Offer(now) || v.At(0) != now {
		t.Error("what it is now is not taken")
	}
}
