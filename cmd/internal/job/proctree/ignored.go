package proctree

import (
	"bytes"
	"debug/elf"
	"encoding/binary"
	"os"
	"os/signal"
	"slices"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

// knownAtStart lists those of SIGHUP and SIGINT that the process inherited as ignored, for example from nohup. It is
// initialized before main can install a handler.
var knownAtStart = slices.DeleteFunc([]syscall.Signal{unix.SIGHUP, unix.SIGINT}, func(s syscall.Signal) bool { return !signal.Ignored(s) })

// ignoredAtStart returns the signals that the process inherited as ignored. The Go runtime replaces that state with its
// own handlers before any of our code runs, and reports it only for SIGHUP and SIGINT. It saves the other handlers in a
// table, which this function reads as a debugger would. If the executable is stripped, or the runtime no longer has the
// table, the result is knownAtStart, and TestJobRanksAreAsWithoutWrapper fails.
var ignoredAtStart = sync.OnceValue(func() []syscall.Signal {
	const signals, handlerBytes, sigIgn = 65, 8, 1
	table := readVariable("runtime.fwdSig", signals*handlerBytes)
	if table == nil {
		return knownAtStart
	}
	return slices.DeleteFunc(append([]syscall.Signal{unix.SIGPIPE, unix.SIGXFSZ}, forwarded...), func(s syscall.Signal) bool {
		return binary.NativeEndian.Uint64(table[s*handlerBytes:]) != sigIgn
	})
})

// readVariable returns the bytes of a global variable of the running program, or nil if it has none of that name and
// size. Each rank calls it, so it does not decode all symbols as elf.File.Symbols does.
func readVariable(name string, size uint64) []byte {
	f, err := elf.Open("/proc/self/exe")
	if err != nil {
		return nil
	}
	defer f.Close()
	if f.Type != elf.ET_EXEC || f.Class != elf.ELFCLASS64 || f.Section(".symtab") == nil || f.Section(".strtab") == nil {
		return nil
	}
	symbols, _ := f.Section(".symtab").Data() // After an error, the search finds nothing.
	names, _ := f.Section(".strtab").Data()
	offset := bytes.Index(names, []byte("\x00"+name+"\x00")) + 1
	for ; offset > 0 && len(symbols) >= elf.Sym64Size; symbols = symbols[elf.Sym64Size:] {
		if int(f.ByteOrder.Uint32(symbols)) == offset && f.ByteOrder.Uint64(symbols[16:]) == size { // See elf.Sym64.
			return readMemory(f.ByteOrder.Uint64(symbols[8:]), size)
		}
	}
	return nil
}

func readMemory(address, size uint64) []byte {
	memory, err := os.Open("/proc/self/mem")
	if err != nil {
		return nil
	}
	defer memory.Close()
	content := make([]byte, size)
	if _, err := memory.ReadAt(content, int64(address)); err != nil {
		return nil
	}
	return content
}

// keepIgnoredSignals ignores the signals that were ignored at the start, so that a command inherits that state.
func keepIgnoredSignals() {
	for _, s := range ignoredAtStart() {
		signal.Ignore(s)
	}
}
