package rules

import (
	"slices"
	"testing"

	"pgregory.net/rapid"
)

// slotSets generates both small and large sets of slots.
func slotSets() *rapid.Generator[Bitmap] {
	return rapid.Custom(func(t *rapid.T) Bitmap {
		return Of(rapid.SliceOfN(rapid.Uint16Range(0, Slots-1), 0, rapid.SampledFrom([]int{3, 20, 300}).Draw(t, "most")).Draw(t, "slots")...)
	})
}

// asMap converts b to a map, which serves as the reference model.
func asMap(b Bitmap) map[int]bool {
	m := map[int]bool{}
	for s := range Slots {
		if b[s/64]>>(s%64)&1 == 1 {
			m[s] = true
		}
	}
	return m
}

func TestBitmapAgainstSet(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var b Bitmap
		m := map[int]bool{}
		for range rapid.IntRange(0, 60).Draw(t, "steps") {
			s := rapid.Uint16Range(0, Slots-1).Draw(t, "slot")
			if rapid.Bool().Draw(t, "set") {
				b.Set(s)
				m[int(s)] = true
			} else {
				b.Clear(s)
				delete(m, int(s))
			}
		}
		if b.Len() != len(m) || b.Empty() != (len(m) == 0) {
			t.Fatalf("length %d, empty %v, want %d", b.Len(), b.Empty(), len(m))
		}
		for s := range Slots + 100 {
			if b.Has(uint16(s)) != m[s] {
				t.Fatalf("slot %d: %v, want %v", s, b.Has(uint16(s)), m[s])
			}
		}
		want := uint16(Slots)
		for s := Slots - 1; s >= 0; s-- {
			if m[s] {
				want = uint16(s)
			}
			if got := b.Next(uint16(s)); got != want {
				t.Fatalf("Next(%d) = %d, want %d", s, got, want)
			}
		}
		if b.First() != want || b.Next(Slots) != Slots {
			t.Fatalf("First() = %d, want %d; Next(Slots) = %d", b.First(), want, b.Next(Slots))
		}
	})
}

func TestBitmapSetAlgebra(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		a, b := slotSets().Draw(t, "a"), slotSets().Draw(t, "b")
		and, or, minus := asMap(a.And(b)), asMap(a.Or(b)), asMap(a.Minus(b))
		x, y := asMap(a), asMap(b)
		for s := range Slots {
			if and[s] != (x[s] && y[s]) || or[s] != (x[s] || y[s]) || minus[s] != (x[s] && !y[s]) {
				t.Fatalf("slot %d: and %v or %v minus %v of %v and %v", s, and[s], or[s], minus[s], x[s], y[s])
			}
		}
	})
}

func TestBitmapIterators(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		b := slotSets().Draw(t, "set")
		var all, groups []uint16
		for s := range uint16(Slots) {
			if b.Has(s) {
				all = append(all, s)
			}
			if b.Has(s) && s < FirstSeat {
				groups = append(groups, s)
			}
		}
		if got := slices.Collect(b.Groups()); !slices.Equal(got, groups) {
			t.Fatalf("Groups yields %v, want %v", got, groups)
		}
		var got []uint16
		for s := range b.All() {
			got, b = append(got, s), Bitmap{} // The loop may change the set.
		}
		if !slices.Equal(got, all) {
			t.Fatalf("All yields %v, want %v", got, all)
		}
	})
}

func TestBitmapIteratorsDoNotAllocate(t *testing.T) {
	b, sum := Of(1, 70, FirstSeat), uint16(0)
	allocations := testing.AllocsPerRun(1, func() {
		sum = 0
		for s := range b.All() {
			for g := range b.Groups() {
				sum += s + g
			}
		}
	})
	if want := uint16(2*(71+FirstSeat) + 3*71); allocations != 0 || sum != want {
		t.Errorf("the loops allocate %v times and add up to %d, want 0 and %d", allocations, sum, want)
	}
}
