package vms

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"rollcall/view/publish"
)

// TestMigrationPreservesGuest migrates a busy guest over several rounds after its virtual cluster was given a new size,
// and then migrates it twice while it is paused.
func TestMigrationPreservesGuest(t *testing.T) {
	l := startMigrationLab(t)
	l.apply("memory = \"64M\"\ncpus = 2")
	number := l.beginEndlessMove()
	l.awaitRound(3)
	l.finishMove()
	l.expectOutcome(number, publish.MigrationMoved, "")
	l.expectSameGuest()
	if nodes := l.qmp(`"execute":"query-named-block-nodes"`); !strings.Contains(nodes, `"direct": true`) {
		t.Errorf("QEMU writes to the shared disk through the page cache: %s", nodes)
	}

	l.qmp(`"execute":"stop"`)
	before := l.qmp(`"execute":"human-monitor-command","arguments":{"command-line":"xp /1h 0x10000"}`)
	for range 2 {
		l.expectOutcome(l.beginMove(), publish.MigrationMoved, "")
		l.await("the VM is shown as paused", func(m *publish.VirtualMachine) bool { return m.State == publish.MachinePaused })
	}
	if now := l.qmp(`"execute":"human-monitor-command","arguments":{"command-line":"xp /1h 0x10000"}`); now != before {
		t.Errorf("the paused guest has run: its counter was %s and is %s", before, now)
	}
	l.qmp(`"execute":"cont"`)
	l.expectSameGuest()
}

// TestBlockedMigrationGivesAdvice closes the migration port of the destination. The advice must clear the link, so that
// the operator turns to the firewall.
func TestBlockedMigrationGivesAdvice(t *testing.T) {
	l := startMigrationLab(t)
	runOn(t, l.lab, l.to, fmt.Sprintf("ip rule add ipproto tcp sport %d blackhole", migrationPort))
	why := l.awaitOutcome(l.beginMove()).Why
	_, advice, _ := strings.Cut(why, "`")
	command, rest, _ := strings.Cut(advice, "`")
	if !strings.Contains(rest, "firewall") {
		t.Fatalf("the advice is incomplete: %s", why)
	}
	if out := runOn(t, l.lab, l.from, command); !regexp.MustCompile(` 100 +0 \(`).MatchString(out) {
		t.Errorf("%s does not show a link without loss:\n%s", command, out)
	}
	runOn(t, l.lab, l.to, fmt.Sprintf("ip rule del ipproto tcp sport %d blackhole", migrationPort))
	l.expectOutcome(l.beginMove(), publish.MigrationMoved, "")
	l.expectSameGuest()
}

// TestMigrationEnds cancels the migration of a throttled guest, and then cuts the connection in the last phase of
// another migration.
func TestMigrationEnds(t *testing.T) {
	l := startMigrationLab(t)
	number := l.beginEndlessMove()
	l.await("the guest is throttled", func(m *publish.VirtualMachine) bool { return m.Migration != nil && m.Migration.ThrottlePercent > 0 })
	l.limitMigration(crawlRate) // Otherwise the migration would soon reach the full throttle and converge.
	if parameters := l.qmp(`"execute":"query-migrate-parameters"`); !strings.Contains(parameters, `"max-bandwidth": 1099511627776`) {
		t.Errorf("the bandwidth is limited: %s", parameters)
	}
	l.rollcall("vc", "move", "--cancel", "db1")
	l.expectOutcome(number, publish.MigrationStayed, publish.MigrationCanceled)
	if status := l.qmp(`"execute":"query-migrate"`); strings.Contains(status, "cpu-throttle-percentage") {
		t.Errorf("the guest is still throttled: %s", status)
	}
	l.expectSameGuest()

	number = l.beginEndlessMove()
	l.awaitRound(2)
	l.limitMigration(crawlRate) // The last phase now lasts for many seconds.
	l.allowPause(30 * time.Minute)
	l.await("the guest is paused for the last phase", func(m *publish.VirtualMachine) bool {
		return m.Migration != nil && m.Migration.Phase != publish.MigrationCopying
	})
	l.limitMigration(deadRate)
	l.expectOutcome(number, publish.MigrationStayed, "")
	l.expectSameGuest()
}
