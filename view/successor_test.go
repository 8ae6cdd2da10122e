package view

import (
	"fmt"
	"reflect"
	"testing"
)

// cut is a cluster of groups with so many members each; without leaves some out, by group and slot.
func cut(seq uint64, groups, members int, without ...[2]int) *Group {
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
			v.Members = append(v.Members, Identity{Name: fmt.Sprintf("n%d-%d", g, s), Group: uint16(g), Slot: uint16(s), Incarnation: uint64(g*members + s + 1)})
		}
		if len(v.Members) > 0 {
			below = append(below, Leaf(v))
		}
	}
	return Compose("c", 1, 1, 0, 1, seq, below)
}

func TestSuccessor(t *testing.T) {
	whole := cut(4, 4, 3)
	for _, tc := range []struct {
		what string
		next *Group
		left int // -1: nobody can tell
	}{
		{"nothing but the number", cut(6, 4, 3), 12},
		{"one member less", cut(5, 4, 3, [2]int{2, 1}), 11},
		{"the last group less", cut(5, 4, 3, [2]int{3, 0}, [2]int{3, 1}, [2]int{3, 2}), 9},
		{"two members less", cut(5, 4, 3, [2]int{2, 1}, [2]int{0, 1}), -1},
		{"another group more", cut(5, 5, 3), -1},
	} {
		got := whole.Successor("c", 1, tc.next.Seq, tc.next.Digest)
		switch {
		case tc.left < 0 && got != nil:
			t.Errorf("%s: deduced %d members", tc.what, got.Len())
		case tc.left < 0:
		case got == nil || got.Len() != tc.left || got.hash("c", 1) != tc.next.Digest || got.Seq != tc.next.Seq:
			t.Errorf("%s: deduced %+v", tc.what, got)
		}
	}
	if large, next := cut(4, 40, 50), cut(5, 40, 50, [2]int{2, 1}); large.Successor("c", 1, 5, next.Digest) != nil {
		t.Error("2,000 nodes were all tried")
	}
}

// TestSuccessorFindsEach also sees that the tries leave the group as it is, which others read meanwhile.
func TestSuccessorFindsEach(t *testing.T) {
	whole := cut(4, 4, 3)
	for g := range 4 {
		for _, gone := range [][][2]int{{{g, 0}}, {{g, 1}}, {{g, 2}}, {{g, 0}, {g, 1}, {g, 2}}} {
			next := cut(5, 4, 3, gone...)
			if got := whole.Successor("c", 1, 5, next.Digest); !reflect.DeepEqual(got, next) {
				t.Errorf("without %v: deduced %+v, want %+v", gone, got, next)
			}
		}
	}
	if !reflect.DeepEqual(whole, cut(4, 4, 3)) {
		t.Errorf("the group became %+v", whole)
	}
}

func BenchmarkSuccessor(b *testing.B) {
	whole, next := cut(4, 16, 16), cut(5, 16, 16, [2]int{15, 15})
	for b.Loop() {
		if whole.Successor("c", 1, 5, next.Digest) == nil {
			b.Fatal("not found")
		}
	}
}
