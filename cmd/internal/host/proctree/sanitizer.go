package proctree

import (
	"bytes"
	"debug/elf"
	"fmt"
	"io"
	"slices"
)

// symbolNamesMax is the number of bytes at the beginning of a program's dynamic symbol names that tracesItself reads.
const symbolNamesMax = 16 << 20

// sanitizerNames lists the parts of symbols and libraries that show LeakSanitizer, which AddressSanitizer includes.
var sanitizerNames = []string{"__asan_init", "__lsan_init", "libasan.so", "liblsan.so", "libclang_rt.asan"}

// tracesItself reports whether a process has LeakSanitizer. That library stops the process's threads with ptrace(2) at
// their exit, and makes the program fail if they have a tracer already.
func tracesItself(pid int) bool {
	return unlessHung(func() bool {
		names := []byte(Process(pid).Environment()("LD_PRELOAD"))
		if file, err := elf.Open(fmt.Sprintf("/proc/%d/exe", pid)); err == nil {
			defer file.Close()
			if section := file.Section(".dynstr"); section != nil {
				symbols, _ := io.ReadAll(io.LimitReader(section.Open(), symbolNamesMax))
				names = append(names, symbols...)
			}
		}
		return slices.ContainsFunc(sanitizerNames, func(name string) bool { return bytes.Contains(names, []byte(name)) })
	})
}
