package main

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"syscall"
	"time"
)

// outcome is how a test ended.
type outcome string

const (
	passed       outcome = "passed"
	failed       outcome = "failed"
	skipped      outcome = "skipped"
	inconclusive outcome = "inconclusive"
	// leftOut means that the layer has selected none of the test's suites.
	leftOut outcome = "left out"
	// passedInGuest means that another test has run the test in a VM. Only that other test counts as passed.
	passedInGuest outcome = "passed in a guest"
)

// result describes how one test ended.
type result struct {
	Layer   string
	Package string // Package is the test's directory, or the name of a command that failed outside any package.
	Test    string // Test is empty for a failure outside any test.
	Outcome outcome
	Reason  string   // Reason is empty if the test passed, and lists the suites of a test that was left out.
	Retries []string // Retries has the reason for each attempt that was repeated.
	// IsHostLimit is true if the test skipped for a reason that no installation can fix.
	IsHostLimit bool
}

func count(results []result, o outcome) int {
	n := 0
	for _, r := range results {
		if r.Outcome == o {
			n++
		}
	}
	return n
}

// reserveResults creates the file for a layer's results in dir. The file contains a failure until storeResults replaces
// it, so that a layer which is killed cannot vanish from the summary. The file is locked until it is closed.
func reserveResults(dir, layer string) (*os.File, error) {
	f, err := os.CreateTemp(dir, "*.json")
	if err != nil {
		return nil, fmt.Errorf("create a file for the results of %s: %w", layer, err)
	}
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX); err != nil {
		f.Close()
		return nil, fmt.Errorf("lock %s: %w", f.Name(), err)
	}
	if err := storeResults(f.Name(), []result{{Package: layer, Outcome: failed, Reason: "the layer never finished"}}); err != nil {
		f.Close()
		return nil, err
	}
	return f, nil
}

func storeResults(file string, results []result) error {
	data, err := json.Marshal(results)
	if err != nil {
		return fmt.Errorf("encode the results: %w", err)
	}
	if err := os.WriteFile(file, data, 0o600); err != nil {
		return fmt.Errorf("store the results: %w", err)
	}
	return nil
}

// loadResults returns the results of all layers that stored theirs in dir.
func loadResults(dir string) ([]result, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, fmt.Errorf("list the results: %w", err)
	}
	var all []result
	for _, entry := range entries {
		file := filepath.Join(dir, entry.Name())
		data, err := readWhenUnlocked(file)
		if err != nil {
			return nil, fmt.Errorf("load the results: %w", err)
		}
		var results []result
		if err := json.Unmarshal(data, &results); err != nil {
			return nil, fmt.Errorf("decode the results in %s: %w", file, err)
		}
		all = append(all, results...)
	}
	return all, nil
}

// readWhenUnlocked reads a file after its layer has ended, or after layerGrace. A signal ends make sooner than the
// layers that make started.
func readWhenUnlocked(file string) ([]byte, error) {
	const layerGrace = 2 * outputGrace
	f, err := os.Open(file)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	deadline := time.Now().Add(layerGrace)
	for syscall.Flock(int(f.Fd()), syscall.LOCK_SH|syscall.LOCK_NB) != nil && time.Now().Before(deadline) {
		time.Sleep(10 * time.Millisecond)
	}
	return io.ReadAll(f)
}
