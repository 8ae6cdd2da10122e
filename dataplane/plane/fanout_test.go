package plane

import (
	"errors"
	"slices"
	"testing"

	"rollcall/control/rules"
)

// Every burst reaches each slot once, even after an error, and consecutive bursts end at different slots.
func TestFanOutRotatesTheEndOfABurst(t *testing.T) {
	var to rules.Bitmap
	var want []uint16
	for s := uint16(1); s < rules.Slots; s++ {
		to.Set(s)
		want = append(want, s)
	}
	var f fanOut
	ends := map[uint16]bool{}
	for range 4 {
		var sent []uint16
		err := f.send(to, func(slot uint16) error { sent = append(sent, slot); return ErrNoAddress })
		ends[sent[len(sent)-1]] = true
		if slices.Sort(sent); !slices.Equal(sent, want) || !errors.Is(err, ErrNoAddress) {
			t.Fatalf("sent to %v with error %v", sent, err)
		}
	}
	if len(ends) != 4 {
		t.Errorf("four bursts ended at the slots %v", ends)
	}
}
