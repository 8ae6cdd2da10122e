// Package textfile turns the bytes of a file that a user has written into text. All readers of such files call it, so
// that they accept the same encodings.
package textfile

import (
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// Decode removes a leading byte order mark, and converts the file to UTF-8 if that mark stands for UTF-16. It returns
// any other file unchanged. Check the file's size first, because the result can be shorter.
func Decode(file []byte) []byte {
	text, _, _ := transform.Bytes(unicode.BOMOverride(transform.Nop), file) // The decoders replace invalid input and never fail.
	return text
}
