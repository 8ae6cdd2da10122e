package config

import "testing"

func TestReferenceDocumentsEveryKey(t *testing.T) {
	for _, table := range Reference() {
		for _, k := range table.Keys {
			if k.Text == "" || k.Default == "" {
				t.Errorf("%s: %s lacks a description or a default", table.Title, k.Name)
			}
		}
	}
}
