package noise

import (
	"slices"
	"time"
)

// Result describes the interruptions of one measurement.
type Result struct {
	All Interruptions `json:"all"`
	// Service holds the interruptions during which the service ran, but no unrelated process.
	Service Interruptions `json:"service"`
	// Unrelated holds the interruptions during which an unrelated process ran.
	Unrelated Interruptions `json:"unrelated"`
}

func newResult(windows int) *Result {
	empty := func() Interruptions { return Interruptions{Lost: make([]time.Duration, windows)} }
	return &Result{All: empty(), Service: empty(), Unrelated: empty()}
}

// add records a repetition that started at the given offset into the measurement and ended late by the given delay.
//
//go:nosplit
func (r *Result) add(offset, delay time.Duration, before, after causes) {
	if delay < threshold {
		return
	}
	r.All.add(offset, delay)
	switch {
	case after.unrelated != before.unrelated:
		r.Unrelated.add(offset, delay)
	case after.service != before.service:
		r.Service.add(offset, delay)
	}
}

// Interruptions summarizes a set of interruptions.
type Interruptions struct {
	Count   int             `json:"count"`
	Longest time.Duration   `json:"longest_ns"`
	Lost    []time.Duration `json:"lost_ns"` // Lost holds the total length of the interruptions in each Window.
}

//go:nosplit
func (i *Interruptions) add(offset, length time.Duration) {
	i.Count++
	i.Longest = max(i.Longest, length)
	i.Lost[offset/Window] += length
}

func (i *Interruptions) span() time.Duration { return time.Duration(max(len(i.Lost), 1)) * Window }

// CountPerSecond returns the average number of interruptions per second.
func (i *Interruptions) CountPerSecond() float64 { return float64(i.Count) / i.span().Seconds() }

// MeanLost returns the average time that the job lost per second.
func (i *Interruptions) MeanLost() (lost time.Duration) {
	for _, l := range i.Lost {
		lost += l
	}
	return time.Duration(float64(lost) / i.span().Seconds())
}

// MedianLost returns the time that the job lost per second in the median Window. Unlike MeanLost, it ignores the rare
// interruptions that a hypervisor prolongs.
func (i *Interruptions) MedianLost() time.Duration {
	if len(i.Lost) == 0 {
		return 0
	}
	return slices.Sorted(slices.Values(i.Lost))[(len(i.Lost)-1)/2] * (time.Second / Window)
}
