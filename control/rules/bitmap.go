package rules

import (
	"iter"
	"math/bits"
)

// Slots is the maximum number of members in a group.
const Slots = 256

// Bitmap is a set of slots. Slot s is bit s%64 of word s/64. It has the layout of struct rc_bitmap in bpf/state/maps.h.
type Bitmap [Slots / 64]uint64

// Of returns the set of the given slots.
func Of(slots ...uint16) (b Bitmap) {
	for _, s := range slots {
		b.Set(s)
	}
	return b
}

// Has reports whether slot s is in the set. It returns false if s is out of range.
func (b Bitmap) Has(s uint16) bool { return s < Slots && b[s/64]>>(s%64)&1 == 1 }

// Set adds slot s, which must be less than Slots.
func (b *Bitmap) Set(s uint16) { b[s/64] |= 1 << (s % 64) }

// Clear removes slot s, which must be less than Slots.
func (b *Bitmap) Clear(s uint16) { b[s/64] &^= 1 << (s % 64) }

// Empty reports whether no slot is in the set.
func (b Bitmap) Empty() bool { return b == Bitmap{} }

// Len returns the number of slots in the set.
func (b Bitmap) Len() int {
	n := 0
	for _, w := range b {
		n += bits.OnesCount64(w)
	}
	return n
}

// And returns the slots in both sets.
func (b Bitmap) And(o Bitmap) Bitmap {
	for i := range b {
		b[i] &= o[i]
	}
	return b
}

// Or returns the slots in either set.
func (b Bitmap) Or(o Bitmap) Bitmap {
	for i := range b {
		b[i] |= o[i]
	}
	return b
}

// Minus returns the slots of b that are not in o.
func (b Bitmap) Minus(o Bitmap) Bitmap {
	for i := range b {
		b[i] &^= o[i]
	}
	return b
}

// First returns the lowest slot in the set, or Slots for the empty set.
func (b Bitmap) First() uint16 { return b.Next(0) }

// Next returns the lowest slot in the set that is at least s, or Slots if there is none.
func (b Bitmap) Next(s uint16) uint16 {
	for s < Slots {
		if w := b[s/64] >> (s % 64); w != 0 {
			return s + uint16(bits.TrailingZeros64(w))
		}
		s = (s/64 + 1) * 64
	}
	return Slots
}

// All iterates over the slots in ascending order. It uses a copy of the set, so the loop may change the set.
func (b Bitmap) All() iter.Seq[uint16] { return b.below(Slots) }

// Groups is like All, but omits the seats. Above level 0, the remaining slots belong to the leaders of child groups.
func (b Bitmap) Groups() iter.Seq[uint16] { return b.below(FirstSeat) }

func (b Bitmap) below(limit uint16) iter.Seq[uint16] {
	return func(yield func(uint16) bool) {
		for i, word := range b {
			for ; word != 0; word &= word - 1 {
				if s := uint16(64*i + bits.TrailingZeros64(word)); s >= limit || !yield(s) {
					return
				}
			}
		}
	}
}
