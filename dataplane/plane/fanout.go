package plane

import (
	"sync/atomic"

	"rollcall/control/rules"
)

// quarter is a quarter of a group's slots.
const quarter = rules.Slots / 4

// fanOut sends one frame to many slots. Each burst of more than a quarter of the slots starts at the next quarter, as
// in the kernel program. A queue that is too short drops the end of a burst, so a fixed order would make the same live
// members miss every round.
type fanOut struct{ bursts atomic.Uint32 }

// send calls write for each slot in to, and returns the first error.
func (f *fanOut) send(to rules.Bitmap, write func(slot uint16) error) (first error) {
	var start uint16
	if to.Len() > quarter {
		start = uint16(f.bursts.Add(1) * quarter % rules.Slots)
	}
	for _, span := range [2][2]uint16{{start, rules.Slots}, {0, start}} {
		for s := to.Next(span[0]); s < span[1]; s = to.Next(s + 1) {
			if err := write(s); err != nil && first == nil {
				first = sendError(s, err)
			}
		}
	}
	return first
}
