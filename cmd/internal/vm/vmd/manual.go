//go:build manual

package vmd

import "rollcall/cmd/internal/packaging/manual"

func init() { manual.Write(command(), "8") }
