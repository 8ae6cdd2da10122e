package publish

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"io"
	"net/http"
	"net/url"
	"slices"
	"time"
)

// membersPerWrite is the number of members that Document.encode holds in memory as JSON.
const membersPerWrite = 1024

// encode writes the same bytes as json.Encoder does, but in pieces. The largest document takes 7 MB as JSON, and
// json.Encoder would need several times that much memory.
func (d Document) encode(w io.Writer) error {
	if len(d.Members) <= membersPerWrite {
		return json.NewEncoder(w).Encode(d)
	}
	members := d.Members
	d.Members = []Member{}
	rest, err := json.Marshal(d)
	if err != nil {
		return err
	}
	const field = `"members":[` // no string can contain this, because its quotes would be escaped
	split := bytes.Index(rest, []byte(field)) + len(field)
	separator := rest[:split]
	var list bytes.Buffer
	for part := range slices.Chunk(members, membersPerWrite) {
		yield()
		list.Reset()
		if err := json.NewEncoder(&list).Encode(part); err != nil {
			return err
		}
		for _, b := range [][]byte{separator, list.Bytes()[len("[") : list.Len()-len("]\n")]} {
			if _, err := w.Write(b); err != nil {
				return err
			}
		}
		separator = []byte(",")
	}
	_, err = w.Write(append(rest[split:], '\n'))
	return err
}

// fingerprint returns a hash of everything in the document except the lease, which differs every time.
func (d Document) fingerprint() (sum [sha256.Size]byte, err error) {
	d.LeaseMS = 0
	h := sha256.New()
	err = d.encode(h)
	return [sha256.Size]byte(h.Sum(nil)), err
}

// view serves /v1/view. It sends a large document without a Content-Length, while it is still encoding the document.
func (s *Server) view(w http.ResponseWriter, _ *http.Request, _ url.Values) {
	d := s.Source.View()
	if len(d.Members) <= membersPerWrite {
		writeJSON(w, http.StatusOK, d)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(responseTimeout)) // a test's recorder has none

	_ = d.encode(w) // after an error, the client notices that the document is incomplete
}
