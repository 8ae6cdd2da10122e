package main

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
)

// outcome is how a test ended.
type outcome string

const (
	passed       outcome = "passed"
	failed       outcome = "failed"
	skipped      outcome = "skipped"
	inconclusive outcome = "inconclusive"
)

// result describes how one test ended.
type result struct {
	Layer   string
	Package string // Package is the test's directory, or the name of a command that failed outside any package.
	Test    string // Test is empty for a failure outside any test.
	Outcome outcome
	Reason  string   // Reason is empty if the test passed.
	Retries []string // Retries has the reason for each attempt that was repeated.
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
// it, so that a layer which is killed cannot vanish from the summary.
func reserveResults(dir, layer string) (string, error) {
	f, err := os.CreateTemp(dir, "*.json")
	if err != nil {
		return "", fmt.Errorf("create a file for the results of %s: %w", layer, err)
	}
	f.Close()
	return f.Name(), storeResults(f.Name(), []result{{Layer: layer, Package: layer, Outcome: failed, Reason: "the layer never finished"}})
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
		data, err := os.ReadFile(file)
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
