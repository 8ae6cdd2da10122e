package qemu

// ticks reads the processor's counter of time, which machines have too.
func ticks() uint64
