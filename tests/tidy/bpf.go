package tidy

import (
	"fmt"
	"go/constant"
	"go/types"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// These are the license lines of C files. Code that runs in the kernel uses the first, and all other code uses the
// project's license.
const (
	spdxKernel  = "SPDX-License-Identifier: GPL-2.0-only OR BSD-2-Clause"
	spdxProject = "SPDX-License-Identifier: Apache-2.0"
)

// mapNameMax is the number of characters of a map's name that the kernel keeps.
const mapNameMax = 15

// EnumPair identifies a C enum and the Go constants that must have the same values. Names are compared word by word,
// without their prefixes. For example, RC_BEAT_TAKEN matches ReasonHeartbeatTaken, and the count RC_REASONS matches
// Reasons.
type EnumPair struct {
	C, CPrefix string
	// Package is the directory of the Go package, Go is the name of the type, and GoPrefix starts the names of its
	// constants.
	Package, Go, GoPrefix string
}

// EnumPairs lists the enums that appear in frames, maps and commands.
var EnumPairs = []EnumPair{
	{C: "rc_kind", CPrefix: "RC_", Package: "control/rules", Go: "Kind", GoPrefix: "Kind"},
	{C: "rc_reason", CPrefix: "RC_", Package: "control/rules", Go: "Reason", GoPrefix: "Reason"},
	{C: "rc_state", CPrefix: "RC_STATE_", Package: "control/rules", Go: "RegisterState", GoPrefix: "Register"},
	{C: "rc_wake", CPrefix: "RC_WAKE_", Package: "control/rules", Go: "Wake", GoPrefix: "Wake"},
	{C: "rc_command_kind", CPrefix: "RC_COMMAND_", Package: "control/rules", Go: "OperationKind", GoPrefix: "Operation"},
	{C: "rc_node_state", CPrefix: "RC_NODE_", Package: "view", Go: "State"},
}

// CheckLicense requires the license line at the top of every C file.
func CheckLicense(t *Tree) []Finding {
	var found []Finding
	for _, f := range cFiles(t) {
		want := spdxProject
		if within(f.Dir(), "bpf") || within(f.Dir(), "tests/vm/machine/softib") {
			want = spdxKernel
		}
		head := strings.SplitN(f.Text, "\n", 4) // A build constraint may come first.
		if !strings.Contains(strings.Join(head[:min(3, len(head))], "\n"), want) {
			found = append(found, Finding{f.Path, "does not begin with " + want})
		}
	}
	return found
}

// mapName matches maps that are declared directly, or by a macro whose first argument is the name.
var mapName = regexp.MustCompile(`(?m)\}\s*(\w+)\s*SEC\("\.maps"\)|^RC_[A-Z]+\((\w+)[,)]`)

// CheckMapNames rejects map names that the kernel would truncate.
func CheckMapNames(t *Tree) []Finding {
	var found []Finding
	for _, f := range cFiles(t) {
		for _, m := range mapName.FindAllStringSubmatch(f.Text, -1) {
			if name := m[1] + m[2]; len(name) > mapNameMax {
				found = append(found, Finding{f.Path, fmt.Sprintf("map name %s is longer than %d characters", name, mapNameMax)})
			}
		}
	}
	return found
}

// CheckEnums requires each pair of enums to have the same names and values. scopes holds the scopes of the Go packages
// by directory.
func CheckEnums(t *Tree, scopes map[string]*types.Scope, pairs []EnumPair) []Finding {
	var found []Finding
	enums := make(map[string]map[string]int64)
	for _, f := range cFiles(t) {
		maps.Copy(enums, Enums(f.Text))
	}
	for _, w := range pairs {
		inC := make(map[string]int64)
		for name, v := range enums[w.C] {
			inC[strings.ToLower(strings.TrimPrefix(name, w.CPrefix))] = v
		}
		if len(inC) == 0 {
			found = append(found, Finding{"bpf", "no enum " + w.C})
			continue
		}
		inGo := constants(scopes[w.Package], w.Go, w.GoPrefix)
		for _, name := range slices.Sorted(maps.Keys(inGo)) {
			if v, ok := inC[name]; !ok || v != inGo[name] {
				found = append(found, Finding{"enum " + w.C, fmt.Sprintf("%s %s is %d in Go and differs or is missing in C", w.Go, name, inGo[name])})
			}
		}
		for _, name := range slices.Sorted(maps.Keys(inC)) {
			if _, ok := inGo[name]; !ok {
				found = append(found, Finding{"enum " + w.C, fmt.Sprintf("%s is unknown in Go", name)})
			}
		}
	}
	return found
}

// wordsInC maps the manual's words to those of the C enums, whose names are part of the pinned maps' layout.
var wordsInC = strings.NewReplacer("heartbeat", "beat", "reply", "echo")

// constants returns the values of the Go constants of a type, keyed by the part of their name after the prefix.
func constants(scope *types.Scope, typ, prefix string) map[string]int64 {
	values := make(map[string]int64)
	for _, name := range scope.Names() {
		k, ok := scope.Lookup(name).(*types.Const)
		rest, has := strings.CutPrefix(name, prefix)
		if !ok || !has {
			continue
		}
		if rest == "s" {
			rest = name
		}
		n, ok := k.Type().(*types.Named)
		if v, exact := constant.Int64Val(k.Val()); ok && exact && n.Obj().Name() == typ {
			values[wordsInC.Replace(snakeCase(rest))] = v
		}
	}
	return values
}

var (
	enumBody  = regexp.MustCompile(`(?s)enum\s+(\w+)\s*\{(.*?)\}`)
	cComment  = regexp.MustCompile(`(?s)/\*.*?\*/|//[^\n]*`)
	enumShift = regexp.MustCompile(`^1U?\s*<<\s*(\d+)$`)
)

// Enums parses the named enums in C source text. A value must be a number, have the form 1 << n, or be implicit.
func Enums(text string) map[string]map[string]int64 {
	enums := make(map[string]map[string]int64)
	for _, m := range enumBody.FindAllStringSubmatch(cComment.ReplaceAllString(text, ""), -1) {
		values, next := make(map[string]int64), int64(0)
		for item := range strings.SplitSeq(m[2], ",") {
			name, value, set := strings.Cut(item, "=")
			if name = strings.TrimSpace(name); name == "" {
				continue
			}
			if set {
				next = number(strings.Trim(strings.TrimSpace(value), "()"))
			}
			values[name] = next
			next++
		}
		enums[m[1]] = values
	}
	return enums
}

// number parses a C constant. It returns -1, which no Go constant equals, if it does not understand the syntax.
func number(s string) int64 {
	if m := enumShift.FindStringSubmatch(s); m != nil {
		bit, _ := strconv.Atoi(m[1])
		return 1 << bit
	}
	v, err := strconv.ParseInt(strings.TrimRight(s, "UL"), 0, 64)
	if err != nil {
		return -1
	}
	return v
}

// wordStart matches the boundary between two words of a Go name, including the one after an abbreviation.
var wordStart = regexp.MustCompile(`([a-z0-9])([A-Z])|([A-Z])([A-Z][a-z])`)

// snakeCase converts a Go name to lower case with underscores.
func snakeCase(name string) string {
	return strings.ToLower(wordStart.ReplaceAllString(name, "${1}${3}_${2}${4}"))
}

func cFiles(t *Tree) []*File {
	var files []*File
	for _, f := range t.Files {
		if strings.HasSuffix(f.Path, ".c") || strings.HasSuffix(f.Path, ".h") {
			files = append(files, f)
		}
	}
	return files
}
