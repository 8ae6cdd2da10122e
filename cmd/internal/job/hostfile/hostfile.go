// Package hostfile reads the host files of PBS, Open MPI, MPICH and DeepSpeed, and writes them again for fewer hosts.
//
// Each line starts with a host name. The package keeps the rest of the line as it is, and reads only the slots from it.
package hostfile

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"rollcall/cmd/internal/host/textfile"
	"rollcall/view/hostlist"
)

// These are the limits on a host file.
const (
	BytesMax = 64 << 20 // BytesMax allows for PBS, which writes one line for each CPU.
	LineMax  = 4096     // LineMax is in bytes.
	HostsMax = 1 << 16  // HostsMax counts different hosts.
)

// File is a list of hosts, with the lines that mention them.
type File struct {
	// Hosts lists each host once, in the order and spelling of its first line. Case does not distinguish hosts.
	Hosts []string
	lines []line
	index map[string]int // index maps a name in lower case to its position in Hosts.
}

// line is a line of the file that is repeated count times.
type line struct {
	host  int
	text  string
	count int
}

// Read parses the file at path, which may be a pipe.
func Read(path string) (*File, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("read the host file: %w", err)
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, BytesMax+1))
	if err != nil {
		return nil, fmt.Errorf("read the host file: %w", err)
	}
	parsed, err := Parse(text)
	if err != nil {
		return nil, fmt.Errorf("host file %s: %w", path, err)
	}
	return parsed, nil
}

// Parse parses the text of a host file. It drops comments, empty lines, byte order marks and carriage returns.
func Parse(text []byte) (*File, error) {
	if len(text) > BytesMax {
		return nil, fmt.Errorf("it is larger than the limit of %d MiB", BytesMax>>20)
	}
	var f File
	number := 0
	for raw := range bytes.Lines(textfile.Decode(text)) {
		number++
		if len(bytes.TrimRight(raw, "\r\n")) > LineMax {
			return nil, fmt.Errorf("line %d is longer than the limit of %d bytes", number, LineMax)
		}
		// Concatenated files have a byte order mark on any line.
		content, _, _ := strings.Cut(strings.TrimPrefix(string(raw), "\ufeff"), "#")
		if content = strings.TrimSpace(content); content == "" {
			continue
		}
		if err := f.add(content); err != nil {
			return nil, fmt.Errorf("line %d: %w", number, err)
		}
	}
	if len(f.Hosts) == 0 {
		return nil, errors.New("it names no host; write one host on each line")
	}
	return &f, nil
}

// FromNames returns the file that has each name on a line of its own.
func FromNames(names []string) (*File, error) { return Parse([]byte(strings.Join(names, "\n"))) }

// WithSlots is like FromNames, but repeats each line once for each slot, which Open MPI and MPICH both understand. The
// function slots may return 0, which counts as 1.
func WithSlots(names []string, slots func(name string) int) (*File, error) {
	f, err := FromNames(names)
	for i := 0; err == nil && i < len(f.lines); i++ {
		f.lines[i].count = max(1, slots(f.lines[i].text))
	}
	return f, err
}

func (f *File) add(text string) error {
	name := hostOf(text)
	if !isHostName(name) || strings.ContainsRune(text, '\r') {
		return fmt.Errorf("%.80q does not start with a host name; write one host on each line, as in n01, n01:4 or n01 slots=4", text)
	}
	if words := strings.Fields(text); len(words) > 1 && isSibling(name, words[1]) {
		return fmt.Errorf("%.80q names several hosts; write one host on each line", text)
	}
	if last := len(f.lines) - 1; last >= 0 && f.lines[last].text == text {
		f.lines[last].count++
		return nil
	}
	host, known := f.index[strings.ToLower(name)]
	if !known {
		if host = len(f.Hosts); host == HostsMax {
			return fmt.Errorf("the file names more than the limit of %d hosts", HostsMax)
		}
		if f.index == nil {
			f.index = map[string]int{}
		}
		f.index[strings.ToLower(name)], f.Hosts = host, append(f.Hosts, name)
	}
	f.lines = append(f.lines, line{host: host, text: text, count: 1})
	return nil
}

// hostOf returns the first word of a line, without a prefix "user@" and without a suffix ":count".
func hostOf(text string) string {
	word := strings.Fields(text)[0]
	word = word[strings.IndexByte(word, '@')+1:]
	if _, err := netip.ParseAddr(word); err == nil { // An IPv6 address contains colons.
		return word
	}
	word, _, _ = strings.Cut(word, ":")
	return word
}

// isSibling reports whether word differs from a host name only in its digits, as n02 does from n01.
func isSibling(name, word string) bool {
	return isHostName(word) && digits.ReplaceAllString(name, "0") == digits.ReplaceAllString(hostOf(word), "0")
}

var (
	digits = regexp.MustCompile(`[0-9]+`)
	// slotCount matches the slots in the syntax of Open MPI, of MPICH, and of Grid Engine.
	slotCount = regexp.MustCompile(`\s(?:slots|cpu|count)\s*=\s*([0-9]{1,6})|^[^\s:]+(?::|\s+)([0-9]{1,6})(?:$|[\s:])`)
)

// Slots returns how many ranks the lines of the given hosts provide for. A line without a count provides for one.
func (f *File) Slots(hosts []int) (slots int) {
	for _, l := range f.linesOf(hosts) {
		n := 1
		if match := slotCount.FindStringSubmatch(l.text); match != nil {
			n, _ = strconv.Atoi(match[1] + match[2])
		}
		slots += n * l.count
	}
	return slots
}

func isHostName(name string) bool {
	isForeign := func(r rune) bool {
		return !(r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' || strings.ContainsRune("._-:", r))
	}
	return name != "" && len(name) <= hostlist.NameMax && name[0] != '-' && !strings.ContainsFunc(name, isForeign)
}

// Merge treats hosts with the same key as one host, which keeps the first spelling. It takes one key for each host.
func (f *File) Merge(keys []string) {
	positions, moved := map[string]int{}, make([]int, len(f.Hosts))
	var hosts []string
	for i, key := range keys {
		if _, known := positions[key]; !known {
			positions[key], hosts = len(hosts), append(hosts, f.Hosts[i])
		}
		moved[i] = positions[key]
	}
	for i := range f.lines {
		f.lines[i].host = moved[f.lines[i].host]
	}
	f.Hosts, f.index = hosts, nil
}

// Format returns the lines of the given hosts, in their original order. The hosts are indexes into Hosts.
func (f *File) Format(hosts []int) (text []byte) {
	for _, l := range f.linesOf(hosts) {
		text = append(text, strings.Repeat(l.text+"\n", l.count)...)
	}
	return text
}

func (f *File) linesOf(hosts []int) []line {
	wanted := make([]bool, len(f.Hosts))
	for _, i := range hosts {
		wanted[i] = true
	}
	return slices.DeleteFunc(slices.Clone(f.lines), func(l line) bool { return !wanted[l.host] })
}

// FoldInOrder returns a hostlist that expands to names in the same order. It folds each ascending run separately.
func FoldInOrder(names []string) string {
	var parts []string
	start := 0
	for i := range names {
		if i+1 == len(names) || hostlist.Compare(names[i], names[i+1]) >= 0 {
			parts, start = append(parts, hostlist.Fold(names[start:i+1])), i+1
		}
	}
	folded := strings.Join(parts, ",")
	if back, err := hostlist.Expand(folded); err != nil || !slices.Equal(back, names) {
		return strings.Join(names, ",")
	}
	return folded
}
