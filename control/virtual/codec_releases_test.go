package virtual

import (
	"encoding/json"
	"fmt"
	"os"
	"reflect"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
)

// TestTablesOfReleasesOpenWhole reads tables that the releases have written. Each file holds the encoded table, and its
// fields as that release saw them. Release 0.1 has no VMs.
func TestTablesOfReleasesOpenWhole(t *testing.T) {
	for minor := 2; minor <= 8; minor++ {
		var stored struct {
			Encoded []byte
			Table   *Table
		}
		text, err := os.ReadFile(fmt.Sprintf("testdata/releases/0.%d.json", minor))
		if err == nil {
			err = json.Unmarshal(text, &stored)
		}
		if err != nil {
			t.Fatal(err)
		}
		got, err := Parse(stored.Encoded)
		if err != nil {
			t.Fatalf("release 0.%d: %v", minor, err)
		}
		// JSON lacks the unexported fields of a record. Parse has checked them by encoding the table again.
		if diff := cmp.Diff(stored.Table, got, cmpopts.IgnoreUnexported(Record{})); diff != "" {
			t.Errorf("release 0.%d (-written +read):\n%s", minor, diff)
		}
	}
}

// TestPackedTableOfReleaseOpensWhole reads the result of tableWithEveryField as release 0.8 has encoded it.
func TestPackedTableOfReleaseOpensWhole(t *testing.T) {
	encoded, err := os.ReadFile("testdata/releases/0.8-packed.bin")
	if err != nil {
		t.Fatal(err)
	}
	got, err := Parse(encoded)
	if err != nil || encoded[0] != formatPacked {
		t.Fatalf("the table has format %d: %v", encoded[0], err)
	}
	if want := tableWithEveryField(t, 132_000); !reflect.DeepEqual(want, got) { // cmp.Diff takes seconds for this size.
		t.Errorf("table (-written +read):\n%.2000s", cmp.Diff(want, got, cmpopts.IgnoreUnexported(Record{})))
	}
}
