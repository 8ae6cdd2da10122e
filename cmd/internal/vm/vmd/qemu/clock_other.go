//go:build !amd64

package qemu

func ticks() uint64 { panic("VMs require an x86-64 host") }
