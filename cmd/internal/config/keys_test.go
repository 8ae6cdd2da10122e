package config

import "testing"

// A key that was copied from another and still points to that key's field must not go unnoticed.
func TestEveryKeyHasItsOwnField(t *testing.T) {
	expectOwnFields(t, Keys)
	expectOwnFields(t, groupKeys)
	expectOwnFields(t, virtualKeys)
}

// samples contains a valid value for every kind of field.
var samples = []string{"7", "0x88b6", "2s", "10.0.0.9", "10.0.0.0/24"}

func expectOwnFields[T any](t *testing.T, keys []key[T]) {
	t.Helper()
	before := defaultsOf(keys)
	for i, k := range keys {
		after := withSample(keys, k)
		if after == nil {
			t.Errorf("%s: no sample changes its value; correct its field, or add a valid value to samples", k.Name)
			continue
		}
		for j, other := range keys {
			if i != j && (other.Name == k.Name || other.show(after) != other.show(before)) {
				t.Errorf("%s and %s have the same name or the same field", k.Name, other.Name)
			}
		}
	}
}

// withSample returns the defaults with another value for k, or nil if no sample gives it one.
func withSample[T any](keys []key[T], k key[T]) *T {
	for _, sample := range samples {
		if t := defaultsOf(keys); k.set(t, sample) == nil && k.show(t) != k.Default() {
			return t
		}
	}
	return nil
}
