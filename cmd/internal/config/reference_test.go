package config

import "testing"

func TestReferenceDocumentsEveryKey(t *testing.T) {
	documented := 0
	for _, table := range Reference() {
		for _, k := range table.Keys {
			documented++
			if k.Text == "" || k.Default == "" {
				t.Errorf("%s: %s lacks a description or a default", table.Title, k.Name)
			}
		}
	}
	if written := len(topDocs) + len(groupDocs) + len(virtualDocs); written != documented {
		t.Errorf("%d keys are described, but %d exist", written, documented)
	}
}
