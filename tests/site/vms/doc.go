// Package vms tests virtual clusters end to end, with real kernels in VMs that QEMU emulates. The tests run under
// make test-site. Start reading at rig_test.go.
package vms
