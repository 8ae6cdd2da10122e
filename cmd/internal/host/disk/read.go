package disk

import (
	"fmt"
	"io"
	"os"
)

// ReadAtMost returns the contents of a file, or an error if the file is larger than limit bytes. It never reads more
// than that, even from a device or a pipe. Every error includes the path.
func ReadAtMost(path string, limit int) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, int64(limit)+1))
	if err != nil {
		return nil, err
	}
	if len(text) > limit {
		return nil, fmt.Errorf("%s: larger than %d bytes", path, limit)
	}
	return text, nil
}
