// Package vms tests virtual clusters with real kernels in real, emulated machines.
package vms
