package tidy

import (
	"slices"
	"strings"
)

// areaImports lists the directories directly below cmd/internal, each with the others that it may import. Each line
// names only earlier lines, so the imports point one way.
var areaImports = map[string][]string{
	"host":      {},
	"config":    {"host"},
	"packaging": {"config"},
	"health":    {"host", "config"},
	"tuning":    {"host", "config"},
	"rpc":       {"host", "config", "tuning"},
	"job":       {"host"},
	"vm":        {"host", "config", "packaging", "rpc"},
	"daemon":    {"host", "config", "packaging", "health", "tuning", "rpc", "vm"},
	"cli":       {"host", "config", "packaging", "health", "tuning", "job", "vm"},
}

// areaOf returns the directory directly below cmd/internal that contains dir, or "" if there is none.
func areaOf(dir string) string {
	below, ok := strings.CutPrefix(dir, "cmd/internal/")
	if !ok {
		return ""
	}
	area, _, _ := strings.Cut(below, "/")
	return area
}

// areaMayImport reports whether areaImports lets code in the directory from import the directory to.
func areaMayImport(from, to string) bool {
	from, to = areaOf(from), areaOf(to)
	return from == "" || to == "" || from == to || slices.Contains(areaImports[from], to)
}
