package handoff

import (
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"rollcall/tests/must"
)

const testSecret = "the job's secret"

// handOver returns what an inner wrapper reads below a command that the outer wrapper does not adjust. It calls
// meanwhile with the path of the user's key.
func handOver(t *testing.T, home string, meanwhile func(keyFile string)) *Handoff {
	t.Helper()
	text := (&Handoff{Hosts: "n1", Nodes: "n1", Addresses: []string{"n1:1"}, Secret: testSecret}).Seal("", home).Encode()
	if data, _ := encoding.DecodeString(text); strings.Contains(string(data), `"secret"`) {
		t.Errorf("the command gets %s", data)
	}
	meanwhile(filepath.Join(home, ".rollcall", "job-key"))
	h, err := Read(func(name string) string { return map[string]string{Variable: text}[name] })
	if err != nil {
		t.Error(err)
		return &Handoff{}
	}
	return h
}

func TestSimultaneousJobsShareOneKey(t *testing.T) {
	home := t.TempDir()
	var jobs sync.WaitGroup
	for range 8 {
		jobs.Go(func() {
			if h := handOver(t, home, func(string) {}); h.Secret != testSecret {
				t.Errorf("got the secret %q and the error %v", h.Secret, h.SecretErr)
			}
		})
	}
	jobs.Wait()
	if files, _ := filepath.Glob(home + "/.rollcall/*"); len(files) != 1 {
		t.Errorf("the jobs have left %q", files)
	}
}

// TestRankGetsOnlyTheSealedSecret also checks that the rank could start a wrapper on a further node.
func TestRankGetsOnlyTheSealedSecret(t *testing.T) {
	h := handOver(t, t.TempDir(), func(string) {})
	t.Setenv(OpenMPIPrefix+Variable, h.Encode())
	count := 0
	for _, entry := range h.RankEnvironment(0) {
		if _, text, found := strings.Cut(entry, Variable+"="); found {
			count++
			if got, err := decode(text); err != nil || got.Secret != "" || got.Sealed == nil || got.Addresses == nil {
				t.Errorf("the rank gets %+v, %v", got, err)
			}
		}
	}
	if count != 2 {
		t.Errorf("the rank has %d copies of the variable", count)
	}
}

func TestUnusableKeyGivesNoSecret(t *testing.T) {
	for want, meanwhile := range map[string]func(string){
		"no such file":          func(path string) { must.Do(t, os.Remove(path)) },
		"mode 0600":             func(path string) { must.Do(t, os.Chmod(path, 0o640)) },
		"is damaged":            func(path string) { must.Do(t, os.Truncate(path, 5)) },
		"authentication failed": func(path string) { must.Do(t, os.WriteFile(path, make([]byte, jobKeySize), 0o600)) },
	} {
		if h := handOver(t, t.TempDir(), meanwhile); h.Secret != "" || h.SecretErr == nil || !strings.Contains(h.SecretErr.Error(), want) {
			t.Errorf("got the secret %q and the error %v, want an error with %q", h.Secret, h.SecretErr, want)
		}
	}
	if h := handOver(t, "", func(string) {}); h.SecretErr == nil || !strings.Contains(h.SecretErr.Error(), "HOME") {
		t.Errorf("without a home directory: got the error %v", h.SecretErr)
	}
}
