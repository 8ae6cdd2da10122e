package view

import (
	"fmt"
	"reflect"
	"testing"
)

// clusterWithout returns a cluster of equally sized groups. Each element of without is the group and slot of a member
// to omit.
func clusterWithout(seq uint64, groups, members int, without ...[2]int) *Group {
	var below []*Group
	for g := range groups {
		v := &View{Cluster: "c", Instance: 1, Group: uint16(g), Epoch: 7}
		for s := range members {
			gone := false
			for _, w := range without {
				gone = gone || w == [2]int{g, s}
			}
			if gone {
				v.Epoch = 8
				continue
			}
			v.Members = append(v.Members, Identity{
				Name: fmt.Sprintf("n%d-%d", g, s), Group: uint16(g), Slot: uint16(s), Incarnation: uint64(g*members + s + 1),
			})
		}
		if len(v.Members) > 0 {
			below = append(below, Leaf(v))
		}
	}
	return Compose("c", 1, 1, 0, 1, seq, below)
}

func TestSuccessorReconstructsAtMostOneFailure(t *testing.T) {
	whole := clusterWithout(4, 4, 3)
	for _, tc := range []struct {
		what string
		next *Group
		left int // the expected number of members, or -1 if Successor must return nil
	}{
		{"only the sequence number changed", clusterWithout(6, 4, 3), 12},
		{"one member removed", clusterWithout(5, 4, 3, [2]int{2, 1}), 11},
		{"last group removed", clusterWithout(5, 4, 3, [2]int{3, 0}, [2]int{3, 1}, [2]int{3, 2}), 9},
		{"two members removed", clusterWithout(5, 4, 3, [2]int{2, 1}, [2]int{0, 1}), -1},
		{"one group added", clusterWithout(5, 5, 3), -1},
	} {
		got := whole.Successor("c", 1, tc.next.Seq, tc.next.Digest)
		switch {
		case tc.left < 0 && got != nil:
			t.Errorf("%s: got a group with %d members, want nil", tc.what, got.Len())
		case tc.left < 0:
		case got == nil || got.Len() != tc.left || got.hash("c", 1) != tc.next.Digest || got.Seq != tc.next.Seq:
			t.Errorf("%s: deduced %+v", tc.what, got)
		}
	}
	if large, next := clusterWithout(4, 40, 50), clusterWithout(5, 40, 50, [2]int{2, 1}); large.Successor("c", 1, 5, next.Digest) != nil {
		t.Error("Successor searched a cluster of 2,000 nodes")
	}
}

// TestSuccessorFindsEverySingleFailure also checks that the search does not modify the group, which other goroutines
// may be reading.
func TestSuccessorFindsEverySingleFailure(t *testing.T) {
	whole := clusterWithout(4, 4, 3)
	for g := range 4 {
		for _, gone := range [][][2]int{{{g, 0}}, {{g, 1}}, {{g, 2}}, {{g, 0}, {g, 1}, {g, 2}}} {
			next := clusterWithout(5, 4, 3, gone...)
			if got := whole.Successor("c", 1, 5, next.Digest); !reflect.DeepEqual(got, next) {
				t.Errorf("without %v: got %+v, want %+v", gone, got, next)
			}
		}
	}
	if !reflect.DeepEqual(whole, clusterWithout(4, 4, 3)) {
		t.Errorf("Successor modified the group: %+v", whole)
	}
}

func BenchmarkSuccessor(b *testing.B) {
	whole, next := clusterWithout(4, 16, 16), clusterWithout(5, 16, 16, [2]int{15, 15})
	for b.Loop() {
		if whole.Successor("c", 1, 5, next.Digest) == nil {
			b.Fatal("not found")
		}
	}
}
