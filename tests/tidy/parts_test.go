package tidy

import "testing"

func TestOnlyMainPackagesImportParts(t *testing.T) {
	for _, c := range []struct {
		file, name, imported string
		allowed              bool
	}{
		{"internal/vm/hosting/a.go", "hosting", "vm/image", true},
		{"internal/vm/hosting/a.go", "hosting", "daemon/part", true},
		{"internal/host/cpuset/a.go", "cpuset", "host/schedule", true},
		{"rollcalld/main.go", "main", "vm/hosting", true},
		{"rollcalld/a.go", "other", "vm/hosting", false},
		{"rollcall-vmd/main.go", "main", "health/diagnosis", false},
		{"internal/daemon/parts.go", "daemon", "vm/hosting", false},
		{"internal/daemon/api/a.go", "api", "health/diagnosis", false},
		{"internal/cli/a.go", "cli", "job/jobcli", false},
		{"internal/rpc/a.go", "rpc", "health/degraded", false},
		{"internal/vm/hosting/a.go", "hosting", "health/diagnosis", false},
		{"internal/slurm/nodesync/a.go", "nodesync", "vm/image", false},
	} {
		var findings []string
		if !c.allowed {
			findings = []string{"see tests/tidy/parts.go"}
		}
		expect(t, CheckImports, "cmd/"+c.file, "package "+c.name+`; import _ "rollcall/cmd/internal/`+c.imported+`"`, findings...)
	}
}

func TestOnlyTestsImportTheFakeDaemon(t *testing.T) {
	const text = `package main; import _ "` + Module + "/" + fakeDaemon + `"`
	expect(t, CheckImports, "cmd/rollcall/main_test.go", text)
	expect(t, CheckImports, "cmd/rollcall/main.go", text, "only tests may import")
}
