package kernel

import (
	"bytes"
	"debug/elf"
	"encoding/binary"
	"slices"
)

// withoutLineInfo returns a copy of an object in which the table of source lines is empty. Parsing that table and
// passing it to the kernel takes a tenth of the time of loading the programs. It only annotates the verifier's log, so
// the daemon does without it, while Try keeps it. An object that has no such table is returned unchanged.
func withoutLineInfo(object []byte) []byte {
	const (
		lengthAt    = 20 // the offset of line_info_len in struct btf_ext_header
		emptyLength = 4  // An empty table contains only the size of a record.
	)
	file, err := elf.NewFile(bytes.NewReader(object))
	if err != nil {
		return object
	}
	section := file.Section(".BTF.ext")
	if section == nil {
		return object
	}
	stripped := slices.Clone(object)
	binary.LittleEndian.PutUint32(stripped[section.Offset+lengthAt:], emptyLength)
	return stripped
}
