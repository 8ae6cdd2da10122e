// Package version reports the version of this build.
package version

import (
	"runtime/debug"
	"strings"
)

// stamp is the output of git describe. The linker sets it.
var stamp string

// String returns the stamped version, or else the module version that the go command recorded, or else "unknown".
func String() string {
	if stamp != "" {
		return stamp
	}
	if b, ok := debug.ReadBuildInfo(); ok && strings.HasPrefix(b.Main.Version, "v") {
		return b.Main.Version
	}
	return "unknown"
}
