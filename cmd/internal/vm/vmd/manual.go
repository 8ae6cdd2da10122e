//go:build manual

package vmd

import "rollcall/cmd/internal/manual"

func init() { manual.Write(command(), "8") }
