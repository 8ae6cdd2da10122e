package qemu

// ticks reads the CPU's time stamp counter, which guests also use.
func ticks() uint64
