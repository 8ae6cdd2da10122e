package apiserver

import (
	"bufio"
	"crypto/sha256"
	"encoding/json"
	jsonv2 "encoding/json/v2"
	"io"

	"rollcall/cmd/internal/daemon/unixsock"
	"rollcall/view/publish"
)

const (
	// smallDocument is the number of members up to which a document is encoded in one piece.
	smallDocument = 1024
	// pieceSize is the number of bytes of a larger document that are encoded between two calls of unixsock.Yield.
	pieceSize = 128 << 10
)

// encodeDocument writes the same bytes as json.Encoder does, but in pieces. The largest document takes 7 MB as JSON,
// and json.Encoder would need several times that much memory.
func encodeDocument(w io.Writer, d publish.Document) error {
	if len(d.Members) <= smallDocument {
		return json.NewEncoder(w).Encode(d)
	}
	unixsock.Yield()
	pieces := bufio.NewWriterSize(yieldingWriter{w}, pieceSize)
	if err := jsonv2.MarshalWrite(pieces, &d, json.DefaultOptionsV1()); err != nil {
		return err
	}
	_ = pieces.WriteByte('\n') // Flush returns the same error.
	return pieces.Flush()
}

// yieldingWriter lets the daemon's event loop run after each write.
type yieldingWriter struct{ io.Writer }

func (w yieldingWriter) Write(b []byte) (int, error) {
	defer unixsock.Yield()
	return w.Writer.Write(b)
}

// fingerprint returns a hash of everything in the document except the lease, which differs every time.
func fingerprint(d publish.Document) (sum [sha256.Size]byte, err error) {
	d.LeaseMS = 0
	h := sha256.New()
	err = encodeDocument(h, d)
	return [sha256.Size]byte(h.Sum(nil)), err
}
