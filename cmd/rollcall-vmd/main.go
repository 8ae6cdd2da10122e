// Command rollcall-vmd is described in package vmd.
package main

import "rollcall/cmd/internal/vmd"

func main() { vmd.Main() }
