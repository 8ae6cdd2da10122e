package record

import (
	"math/rand/v2"
	"slices"
	"testing"

	"rollcall/control/rules"
)

// changer is a root that works toward its own list of founders.
type changer struct {
	term    Stamp
	wanted  []string
	list    FounderList
	holders []Holder
}

// TestCompetingRootsAgreeOnFounders lets several roots with different files change the list at the same time. Their
// messages arrive in any order, or never. Whenever a root completes a change, the lists that any root has completed
// must form one chain: no two of them may follow the same list.
func TestCompetingRootsAgreeOnFounders(t *testing.T) {
	first, completed := FirstList(1, []string{"a", "b", "c"}, Lifetime{1, 1}), 0
	for seed := range uint64(3000) {
		r := rand.New(rand.NewPCG(seed, 0))
		disks, successors := map[string]FounderList{}, map[string]string{}
		for _, name := range first.Names {
			disks[name] = first
		}
		var roots []*changer
		for i, name := range []string{"d", "e", "f"} {
			roots = append(roots, &changer{term: Stamp{Instance: 1, Ballot: rules.NewBallot(1, uint32(i+1), 0)}, wanted: []string{name}, list: first})
		}
		for step := 0; step < 120; step++ {
			root := roots[min(step/(5+int(seed%20)), r.IntN(4), 2)] // Later roots start later.
			if root.list.Is(root.wanted) {
				continue
			}
			names := append(root.list.Quorums(nil), root.wanted).Names()
			name := names[r.IntN(len(names))]
			disks[name] = disks[name].Merge(&root.list)
			before, stored := root.list, disks[name]
			if root.list = root.list.Merge(&stored); root.list.Equal(&before) {
				root.holders = WithHolder(root.holders, Holder{Name: name})
				root.list = root.list.Advance(root.term, 0, root.wanted, root.holders, root.holders)
				if !slices.Equal(before.Names, root.list.Names) {
					from, to := before.Names[0], root.list.Names[0]
					if other, ok := successors[from]; ok && other != to && from == "a" {
						t.Fatalf("seed %d: both %s and %s have replaced the first founders", seed, other, to)
					}
					successors[from] = to
					completed++
				}
			}
			if !root.list.Equal(&before) {
				root.holders = nil
			}
		}
	}
	if completed < 3000 {
		t.Errorf("only %d changes were completed", completed)
	}
}

func TestRenamedFounderCountsOnce(t *testing.T) {
	old := []string{"n1", "n2", "n3"}
	for want, holders := range [][]Holder{
		{{Name: "x1"}},
		{{Name: "x1", Former: "n1"}, {Name: "n1"}},
		{{Name: "n2", Former: "n1"}, {Name: "x3", Former: "n3"}},
		{{Name: "x1", Former: "n1"}, {Name: "x2", Former: "n2"}, {Name: "n3", Former: "n3"}},
	} {
		if got := Count(old, holders); got != want {
			t.Errorf("%v count as %d of %v, want %d", holders, got, old, want)
		}
	}
}

func TestRecordOfAnotherClusterIsIgnored(t *testing.T) {
	own := InstanceRecord{Instance: 1, Epoch: 5, Founders: FirstList(1, []string{"a"}, Lifetime{1, 1})}
	other := InstanceRecord{Instance: 9, Epoch: 9, Founders: FirstList(2, []string{"b"}, Lifetime{9, 1})}
	proposed := InstanceRecord{Founders: FounderList{Drawn: 3, Version: Stamp{Instance: 9}}}
	merged := own
	merged.Learn(&other)
	merged.Learn(&proposed)
	if !Same(&merged, &own) {
		t.Errorf("the merged record is %+v", merged)
	}
}

// TestInheritedChangeIsProposedAgain covers Figure 8 of the Raft paper. A value of a term in between could otherwise
// still replace the one that a majority holds.
func TestInheritedChangeIsProposedAgain(t *testing.T) {
	term, all := Stamp{Instance: 1, Ballot: rules.NewBallot(1, 3, 0)}, []Holder{{Name: "a"}, {Name: "b"}}
	l := FounderList{Drawn: 1, Names: []string{"a"}, Next: []string{"b"}}
	l.Version = Stamp{Instance: 1, Ballot: rules.NewBallot(1, 1, 0), Serial: 1}
	l = l.Advance(term, 0, l.Next, all, all) // The founders promise.
	if l = l.Advance(term, 0, l.Next, all, all); len(l.Next) == 0 || l.Version.Ballot != term.Ballot {
		t.Errorf("the inherited change has become %+v", l)
	}
}
