package tidy

import (
	"slices"
	"strings"
)

// partImports lists the directories directly below cmd/internal, each with the others that it may import. Each line
// names only earlier lines, so the imports point one way.
var partImports = map[string][]string{
	"host":      {},
	"config":    {"host"},
	"packaging": {"config"},
	"health":    {"host", "config"},
	"rpc":       {"host", "config", "health"},
	"job":       {"host"},
	"vm":        {"host", "config", "packaging", "rpc"},
	"daemon":    {"host", "config", "packaging", "health", "rpc", "vm"},
	"cli":       {"host", "config", "packaging", "health", "job", "vm"},
}

// partOf returns the directory directly below cmd/internal that contains dir, or "" if there is none.
func partOf(dir string) string {
	below, ok := strings.CutPrefix(dir, "cmd/internal/")
	if !ok {
		return ""
	}
	part, _, _ := strings.Cut(below, "/")
	return part
}

// partMayImport reports whether partImports lets code in the directory from import the directory to.
func partMayImport(from, to string) bool {
	from, to = partOf(from), partOf(to)
	return from == "" || to == "" || from == to || slices.Contains(partImports[from], to)
}
