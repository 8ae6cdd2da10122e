package tidy

import "testing"

func TestImportsBetweenPartsPointOneWay(t *testing.T) {
	for _, c := range []struct {
		file, imported string
		allowed        bool
	}{
		{"vm/hosting/a.go", "vm/image", true},
		{"host/cpuset/a.go", "host/schedule", true},
		{"daemon/parts.go", "vm/hosting", false},
		{"daemon/loop.go", "vm/hosting", false},
		{"daemon/api/a.go", "health/diagnosis", false},
		{"daemon/window/a.go", "health/degraded", false},
		{"rpc/a.go", "health/degraded", false},
		{"vm/hosting/a.go", "health/diagnosis", false},
		{"slurm/nodesync/a.go", "vm/image", false},
	} {
		why := importViolation(&File{Path: "cmd/internal/" + c.file}, Module+"/cmd/internal/"+c.imported)
		if (why == "") != c.allowed {
			t.Errorf("%s imports %s: got %q, want allowed = %v", c.file, c.imported, why, c.allowed)
		}
	}
}

func TestOnlyTestsImportTheFakeDaemon(t *testing.T) {
	for file, allowed := range map[string]bool{"cmd/rollcall/main_test.go": true, "cmd/rollcall/main.go": false} {
		why := importViolation(&File{Path: file}, Module+"/"+fakeDaemon)
		if (why == "") != allowed {
			t.Errorf("%s imports the fake daemon: got %q, want allowed = %v", file, why, allowed)
		}
	}
}
