package virtual

import "strconv"

// size is a number of bytes that is formatted as users write it, such as 512M.
type size uint64

// String uses the largest binary unit that divides the size exactly.
func (s size) String() string {
	unit := 0
	for ; s >= 1024 && s%1024 == 0 && unit < 4; unit++ {
		s /= 1024
	}
	return strconv.FormatUint(uint64(s), 10) + []string{" bytes", "K", "M", "G", "T"}[unit]
}
