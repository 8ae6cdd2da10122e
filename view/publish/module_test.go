package publish

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"rollcall/tests/must"
)

const outsider = `package main

import (
	"fmt"
	"os"

	"rollcall/view/publish"
)

func main() {
	r, err := publish.Open(os.Args[1])
	if err != nil {
		fmt.Println(err)
		return
	}
	fmt.Println("epoch", r.Epoch())
}
`

// TestModuleFromOutside: another module uses the packages by the lines that the manual gives, from a git server and
// from a checkout. There is no network: git finds the server's repository in a directory, and modules come from the
// cache.
func TestModuleFromOutside(t *testing.T) {
	must.Suite(t, "long")
	_, err := exec.LookPath("git")
	must.Need(t, "needs git", err)
	manual, err := os.ReadFile("../../docs/programs.md")
	must.Do(t, err)
	ways := regexp.MustCompile(`(?m)^    (go mod edit -replace .*)$`).FindAllString(string(manual), -1)
	get := regexp.MustCompile(`(?m)^    go get .*$`).FindString(string(manual))
	if len(ways) != 2 || get == "" {
		t.Fatalf("the manual tells %q, then %q", ways, get)
	}
	root, err := filepath.Abs("../..")
	must.Do(t, err)
	cache, err := exec.Command("go", "env", "GOMODCACHE").Output()
	must.Do(t, err)
	h := newHost(t)
	h.publish(viewForEpoch(7))
	h.grantLease(1, 7, time.Hour)

	dir := t.TempDir()
	env := append(os.Environ(), "GOWORK=off", "GOTOOLCHAIN=local", "GOSUMDB=off", "GOPRIVATE=git.example.com",
		"GOFLAGS=-mod=mod -modcacherw", "GOMODCACHE="+filepath.Join(dir, "cache"),
		"GOPROXY=file://"+strings.TrimSpace(string(cache))+"/cache/download")
	for i, c := range [][2]string{
		{"url.file://" + dir + "/.insteadOf", "https://git.example.com/"},
		{"protocol.allow", "never"}, {"protocol.file.allow", "always"},
		{"user.name", "test"}, {"user.email", "test@example.com"}, {"commit.gpgsign", "false"},
	} {
		env = append(env, fmt.Sprintf("GIT_CONFIG_KEY_%d=%s", i, c[0]), fmt.Sprintf("GIT_CONFIG_VALUE_%d=%s", i, c[1]),
			fmt.Sprintf("GIT_CONFIG_COUNT=%d", i+1))
	}
	sh := func(in, script string) string {
		t.Helper()
		cmd := exec.Command("sh", "-euc", script)
		cmd.Dir, cmd.Env = in, env
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%s\n%v\n%s", script, err, out)
		}
		return string(out)
	}
	sh(root, fmt.Sprintf(`
		mkdir '%[1]s/hpc'
		repository() { git --git-dir='%[1]s/hpc/rollcall.git' --work-tree=. "$@"; }
		repository init -q -b main
		repository add .
		repository commit -q -m tree`, dir))
	must.Do(t, os.Symlink(root, filepath.Join(dir, "rollcall")))
	for i, way := range ways {
		module := filepath.Join(dir, fmt.Sprint("module", i))
		must.Do(t, os.Mkdir(module, 0o755))
		must.Do(t, os.WriteFile(filepath.Join(module, "main.go"), []byte(outsider), 0o644))
		sh(module, "go mod init example.com/step\n"+way+"\n"+get)
		if out := sh(module, "go run . "+h.socket); out != "epoch 7\n" {
			t.Errorf("%s: %s", way, out)
		}
	}
}
