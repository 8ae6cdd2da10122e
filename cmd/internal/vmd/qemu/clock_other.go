//go:build !amd64

package qemu

func ticks() uint64 { panic("machines need a host with an x86-64 processor") }
