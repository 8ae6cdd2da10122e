package proctree

import (
	"debug/elf"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
)

// LeakSanitizer stops the threads of a process with ptrace(2) at their exit, and makes the program fail if they have a
// tracer already. The tracer must therefore leave such a process alone.

// symbolNamesMax is the number of bytes at the beginning of a program's dynamic symbol names that symbolsOf reads.
const symbolNamesMax = 16 << 20

// sanitizerNames lists the parts of symbols and libraries that show LeakSanitizer, which AddressSanitizer includes.
var sanitizerNames = []string{"__asan_init", "__lsan_init", "libasan.so", "liblsan.so", "libclang_rt.asan"}

var leakOption = regexp.MustCompile(`\bdetect_leaks=(\w+)`)

// tracesItself reports whether a process will search for leaks. The result isPreloaded is true if the library comes from
// LD_PRELOAD, in which case the program may be any other one, such as a shell.
func tracesItself(pid int) (doesTrace, isPreloaded bool) {
	getenv := Process(pid).Environment()
	names := getenv("LD_PRELOAD")
	if namesSanitizer(names) {
		return detectsLeaks(names, getenv), true
	}
	return unlessHung(func() bool {
		names := symbolsOf(pid)
		return namesSanitizer(names) && detectsLeaks(names, getenv)
	}), false
}

func namesSanitizer(names string) bool {
	return slices.ContainsFunc(sanitizerNames, func(name string) bool { return strings.Contains(names, name) })
}

// detectsLeaks reports whether the environment leaves the search for leaks on in the sanitizer that has the given names.
func detectsLeaks(names string, getenv func(string) string) bool {
	options := getenv("LSAN_OPTIONS")
	if strings.Contains(names, "asan") {
		options = getenv("ASAN_OPTIONS") + ":" + options
	}
	settings := leakOption.FindAllStringSubmatch(options, -1)
	return settings == nil || !slices.Contains([]string{"0", "no", "false"}, settings[len(settings)-1][1])
}

// symbolsOf returns the names of the dynamic symbols and libraries of a process's program, or "".
func symbolsOf(pid int) string {
	file, err := elf.Open(fmt.Sprintf("/proc/%d/exe", pid))
	if err != nil {
		return ""
	}
	defer file.Close()
	section := file.Section(".dynstr")
	if section == nil {
		return ""
	}
	symbols, _ := io.ReadAll(io.LimitReader(section.Open(), symbolNamesMax))
	return string(symbols)
}

// reportSanitized reports a process with LeakSanitizer, unless it is safe to assume that the observer misses nothing.
// That is the case for a program which was built with the library, and whose end the observer does not await.
func (r *tracer) reportSanitized(pid int, interest Interest, isPreloaded bool) {
	if isPreloaded || interest == Await {
		r.observer.Miss(fmt.Errorf("trace %s: it has LeakSanitizer; set ASAN_OPTIONS=detect_leaks=0", Process(pid).Name()))
	}
}
