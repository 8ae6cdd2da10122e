package publish

import (
	"bytes"
	"encoding/json"
	"fmt"
	"testing"

	"rollcall/tests/must"
)

func TestDocumentEncodedInPiecesEqualsJSON(t *testing.T) {
	for _, n := range []int{0, membersPerWrite, membersPerWrite + 1, 2 * membersPerWrite} {
		d := Document{Cluster: `"members":[`, Members: make([]Member, n), Changes: true}
		for i := range d.Members {
			d.Members[i].Name = fmt.Sprint("cn", i)
		}
		var got, want bytes.Buffer
		must.Do(t, d.encode(&got))
		must.Do(t, json.NewEncoder(&want).Encode(d))
		if got.String() != want.String() {
			t.Errorf("with %d members, got %d bytes that differ from the %d of encoding/json", n, got.Len(), want.Len())
		}
	}
}
