package tidy

import (
	"fmt"
	"path"
	"slices"
	"strings"
)

// vagueNames lists names that do not describe the contents of a file or directory.
var vagueNames = []string{"util", "utils", "common", "helper", "helpers", "misc", "types", "base", "shared"}

// topLevel lists the allowed entries of the top directory, apart from names that start with a dot.
var topLevel = []string{
	"LICENSE", "Makefile", "README.md", "bin", "bpf", "cmd", "control", "dataplane", "docs", "go.mod", "go.sum", "tests", "view",
}

// CheckNames rejects directories and files with vague names.
func CheckNames(t *Tree) []Finding {
	var found []Finding
	for _, f := range t.Files {
		parts := strings.Split(f.Path, "/")
		last := len(parts) - 1
		parts[last] = strings.TrimSuffix(strings.TrimSuffix(parts[last], path.Ext(parts[last])), "_test")
		for _, part := range parts {
			if slices.Contains(vagueNames, part) {
				found = append(found, Finding{f.Path, fmt.Sprintf("the name %q is too vague", part)})
			}
		}
	}
	return found
}

// CheckTopLevel rejects unexpected entries in the top directory. names lists its entries.
func CheckTopLevel(names []string) []Finding {
	var found []Finding
	for _, name := range names {
		if !strings.HasPrefix(name, ".") && !slices.Contains(topLevel, name) {
			found = append(found, Finding{name, "does not belong at the top level"})
		}
	}
	return found
}
