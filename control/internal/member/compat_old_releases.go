package member

import "rollcall/control/rules"

// marksReports reports whether the daemon that wrote a health word knows the marks in rules.Report.Group. A release
// that takes over a register from a newer daemon would never clear them, so its reports always count.
func marksReports(health uint16) bool { return rules.DaemonVersion(health) > rules.VersionSilent }
