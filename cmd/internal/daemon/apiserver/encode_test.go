package apiserver

import (
	"bytes"
	"encoding/json"
	"fmt"
	"testing"

	"rollcall/tests/must"
	"rollcall/view/publish"
)

// pieceRecorder is a buffer that remembers the size of the largest write.
type pieceRecorder struct {
	bytes.Buffer
	largest int
}

func (r *pieceRecorder) Write(b []byte) (int, error) {
	r.largest = max(r.largest, len(b))
	return r.Buffer.Write(b)
}

func TestDocumentEncodedInPiecesEqualsJSON(t *testing.T) {
	for _, n := range []int{0, smallDocument, smallDocument + 1, 63_488} {
		d := sample(1)
		d.Hint, d.Members = "<a> & \xff\u2028", make([]publish.Member, n)
		for i := range d.Members {
			d.Members[i].Name = fmt.Sprint("cn", i)
		}
		var got pieceRecorder
		var want bytes.Buffer
		must.Do(t, encodeDocument(&got, d))
		must.Do(t, json.NewEncoder(&want).Encode(d))
		if got.String() != want.String() {
			t.Errorf("with %d members, got %d bytes that differ from the %d of encoding/json", n, got.Len(), want.Len())
		}
		if got.largest > pieceSize {
			t.Errorf("with %d members, one piece has %d bytes, want at most %d", n, got.largest, pieceSize)
		}
	}
}
