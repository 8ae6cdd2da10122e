package handoff

import "testing"

func FuzzHandoff(f *testing.F) {
	f.Add([]byte(`{"hosts":"n[1-2]","nodes":"n[1-2],login","unwatched":"n2","grace_ns":5}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		if h, err := decode(encoding.EncodeToString(data)); err == nil {
			JobVariables(h.HostList, 0, h.Restarts)
		}
	})
}
