package groupstate

import (
	"testing"

	"rollcall/control/internal/fixture"
)

// TestContentIsEncodedOnce checks that receivers with the same base share one encoding, whatever is packed in between.
func TestContentIsEncodedOnce(t *testing.T) {
	var contents Codec
	base, top := fixture.FullTop(1, 6), fixture.FullTop(2, 7)
	pack := func() (starts [3]*byte) {
		whole, _ := contents.Pack("story", 3, nil, top)
		delta, _ := contents.Pack("story", 3, base, top)
		group, _ := contents.Pack("story", 3, nil, top.Below[0])
		return [3]*byte{&whole[0], &delta[0], &group[0]}
	}
	if first, second := pack(), pack(); first != second {
		t.Error("a state was encoded again")
	}
}
