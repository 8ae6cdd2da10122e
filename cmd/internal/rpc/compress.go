package rpc

import (
	"bytes"
	"compress/gzip"
	"errors"
	"io"

	"rollcall/control/protocol"
)

// compressMin is the size in bytes from which a message is compressed. A group state with thousands of names shrinks to
// a fraction of its size.
const compressMin = 4 << 10

// errTooLarge reports that a message exceeds protocol.MessageMax after decompression.
var errTooLarge = errors.New("the decompressed message is too large")

// compress returns body in gzip format if it has at least compressMin bytes, and unchanged otherwise.
func compress(body []byte) (b []byte, compressed bool) {
	if len(body) < compressMin {
		return body, false
	}
	var out bytes.Buffer
	z, _ := gzip.NewWriterLevel(&out, gzip.BestSpeed) // fails only for an invalid level
	_, _ = z.Write(body)                              // Writing to a buffer cannot fail.
	_ = z.Close()
	return out.Bytes(), true
}

// decompress reverses compress. The reader fails after protocol.MessageMax bytes, so that a small input cannot expand
// without limit.
func decompress(r io.Reader, encoding string) io.Reader {
	if encoding != "gzip" {
		return r
	}
	return &decompressor{from: r, left: protocol.MessageMax}
}

type decompressor struct {
	from io.Reader
	z    *gzip.Reader
	left int
}

func (d *decompressor) Read(b []byte) (int, error) {
	if d.z == nil {
		z, err := gzip.NewReader(d.from)
		if errors.Is(err, io.EOF) {
			err = io.ErrUnexpectedEOF // An empty body is not valid gzip.
		}
		if err != nil {
			return 0, err
		}
		d.z = z
	}
	if d.left < 0 {
		return 0, errTooLarge
	}
	n, err := d.z.Read(b[:min(len(b), d.left+1)])
	d.left -= n
	return n, err
}
