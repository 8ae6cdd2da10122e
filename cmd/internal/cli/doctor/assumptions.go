package doctor

import (
	"errors"
	"io/fs"
	"regexp"
	"strings"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/host/disk"
)

// This file checks the assumptions of docs/guarantees.md that concern a single host.

// persistenceCheck names the only check that can fail although the daemon starts.
const persistenceCheck = "persistence"

// checkPersistence checks that a founder's record will survive a reboot.
func checkPersistence(c *config.Config) []Result {
	const name = persistenceCheck
	switch err := c.CheckStateDir(); {
	case errors.Is(err, disk.ErrVolatile):
		return []Result{{name, verdictFail, err.Error(), config.StateDirRemedy}}
	case err != nil:
		return []Result{{name, VerdictNote, err.Error(), "make sure that it survives a reboot, because that could not be checked"}}
	case c.Founder():
		return []Result{OK(name, "state_dir "+c.StateDir+" is not in memory; make sure that no provisioning tool erases it at boot")}
	}
	return nil
}

// hypervisorFlag matches the flag that x86 hypervisors set in /proc/cpuinfo.
var hypervisorFlag = regexp.MustCompile(`(?m)^flags\s*:.* hypervisor\b`)

// checkClock reports what can keep the host's clock from measuring a lease. root is the host's root directory. The
// kernel itself limits corrections of the clock's rate to about 10% (see adjtimex(2)).
func checkClock(root fs.FS) (found []Result) {
	const name = "clock"
	read := func(path string) string {
		text, _ := fs.ReadFile(root, path) // Most of these files exist only on some hosts.
		return strings.TrimSpace(string(text))
	}
	source := read("sys/devices/system/clocksource/clocksource0/current_clocksource")
	switch {
	case source == "":
		found = append(found, Result{name, VerdictNote, "the kernel's clock source is unknown", "mount /sys"})
	case strings.HasSuffix(source, "jiffies"):
		found = append(found, Result{name, VerdictNote,
			"the clock source " + source + " falls behind if timer interrupts are lost, so a lease can last too long",
			"look in the kernel's log for why it rejected the hardware clocks"})
	}
	isGuest := hypervisorFlag.MatchString(read("proc/cpuinfo")) || read("sys/hypervisor/type") != ""
	if isGuest || strings.Contains(read("sys/class/dmi/id/product_name"), "Virtual") { // Arm has no such flag.
		found = append(found, Result{name, VerdictNote, "this host is a VM, so it may trust an expired lease after its hypervisor has paused it",
			"unless Rollcall runs this VM, run `rollcall leave` before you pause it or take a snapshot, and `rollcall join` afterwards"})
	}
	if found == nil {
		return []Result{OK(name, "clock source "+source+", and no sign of a hypervisor")}
	}
	return found
}
