package cost

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// Footprint is the memory of a process and its descendants in bytes. It excludes the kernel's memory.
type Footprint struct {
	Resident int64 // Resident also includes the first process's shared pages, such as its code.
	Private  int64
}

// ReadFootprint returns the current footprint of a process.
func ReadFootprint(pid int) (Footprint, error) {
	rollup, err := os.ReadFile(fmt.Sprintf("/proc/%d/smaps_rollup", pid))
	if err != nil {
		return Footprint{}, fmt.Errorf("read the memory use of process %d: %w", pid, err)
	}
	size := func(name string) int64 { return procField(string(rollup), name) << 10 }
	f := Footprint{Resident: size("Rss"), Private: size("Private_Clean") + size("Private_Dirty")}
	lists, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", pid)) // The pattern is valid.
	for _, list := range lists {
		children, _ := os.ReadFile(list) // A thread or a child that has exited uses no memory.
		for word := range strings.FieldsSeq(string(children)) {
			id, _ := strconv.Atoi(word)
			child, _ := ReadFootprint(id)
			f.Resident, f.Private = f.Resident+child.Private, f.Private+child.Private
		}
	}
	return f, nil
}

// procField returns the number in the line "name: number [unit]", or 0 if there is no such line.
func procField(text, name string) int64 {
	for line := range strings.Lines(text) {
		if words := strings.Fields(line); len(words) >= 2 && words[0] == name+":" {
			n, _ := strconv.ParseInt(words[1], 10, 64)
			return n
		}
	}
	return 0
}
