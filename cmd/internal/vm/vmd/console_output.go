package vmd

import (
	"cmp"
	"context"
	"os"
	"path/filepath"
	"strings"
	"time"

	"rollcall/cmd/internal/vm/vmd/console"
)

// consoleUsedFile exists in a VM's directory if a user has typed at its console since the VM started. Later output may
// contain secrets, so it is withheld from the VM's status, which every user on the host can read.
const consoleUsedFile = "used"

func (m *vm) markConsoleUsed() { _ = os.WriteFile(filepath.Join(m.dir, consoleUsedFile), nil, 0o600) }

// isConsoleUsed reports whether a VM's directory contains consoleUsedFile.
func isConsoleUsed(vmDir string) bool {
	_, err := os.Stat(filepath.Join(vmDir, consoleUsedFile))
	return err == nil
}

// publicOutput returns up to limit bytes of the last console output, for the VM's status. If the console has been used,
// it returns only a kernel panic message or a placeholder.
func (m *vm) publicOutput(ctx context.Context, limit int) string {
	output := m.guest.ConsoleOutput(ctx)
	if isConsoleUsed(m.dir) {
		return cmp.Or(panicLine(console.Text(output)), "console output is hidden because a user has typed at the console; use rollcall vc console")
	}
	return lastOutput(output, limit)
}

// panicLine returns the last kernel panic message in the output, without the stack trace that follows it. It returns ""
// if there is none.
func panicLine(output string) string {
	at := strings.LastIndex(output, "Kernel panic - not syncing")
	if at < 0 {
		return ""
	}
	line, _, _ := strings.Cut(output[at:], "\n")
	return strings.TrimSpace(line)
}

// lastOutput returns the last limit bytes of console output as plain text. After a kernel panic, the result ends with
// the panic message instead of the stack trace.
func lastOutput(output string, limit int) string {
	output = console.Text(output)
	if reason := panicLine(output); reason != "" {
		output = output[:strings.LastIndex(output, reason)+len(reason)]
	}
	output = strings.TrimSpace(output)
	return strings.ToValidUTF8(output[max(0, len(output)-limit):], "")
}

// consoleTimeout limits how long reading one VM's console may delay the other VMs. It is also the shortest polling
// interval.
const consoleTimeout = time.Second

// pollConsole copies a running VM's last console output into its report if a poll is due, and returns the time until
// the next poll. The interval grows with the VM's uptime, because users watch a VM most closely while it boots.
func (m *vm) pollConsole(ctx context.Context) time.Duration {
	if time.Until(m.nextPoll) <= 0 {
		ctx, cancel := context.WithTimeout(ctx, consoleTimeout)
		defer cancel()
		m.report.Why = m.publicOutput(ctx, runningOutputMax)
		m.nextPoll = time.Now().Add(min(max(consoleTimeout, time.Since(m.report.Since)/2), retryMax))
	}
	return time.Until(m.nextPoll)
}
