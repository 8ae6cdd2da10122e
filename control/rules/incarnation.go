package rules

// IncarnationOf builds an incarnation, which identifies one lifetime of a register. The upper 32 bits are the host's
// boot identity, or 0 if that is unknown. The lower 32 bits are random. The result is never zero.
func IncarnationOf(boot, random uint32) uint64 {
	return uint64(boot)<<32 | uint64(max(random, 1))
}

// OtherBoot reports whether two incarnations of a node are known to come from different boots of its host.
func OtherBoot(a, b uint64) bool {
	a, b = a>>32, b>>32
	return a != 0 && b != 0 && a != b
}
