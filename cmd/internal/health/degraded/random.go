package degraded

// random is a SplitMix64 generator. It belongs to one Machine, so a run depends only on Config.Seed.
type random uint64

// below returns a number from 0 to n-1.
func (r *random) below(n int) int {
	*r += 0x9e3779b97f4a7c15
	return int((mix(uint64(*r)) >> 32) * uint64(n) >> 32)
}

// sample returns up to n different elements of list. It reorders list.
func sample[T any](r *random, list []T, n int) []T {
	n = min(n, len(list))
	for i := range n {
		j := i + r.below(len(list)-i)
		list[i], list[j] = list[j], list[i]
	}
	return list[:n]
}

// mix is a hash function in which each bit of x affects all bits of the result.
func mix(x uint64) uint64 {
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}
