package rpc

import "rollcall/control"

// unannouncedVersions lists the versions to try for a daemon that does not send versionHeader. Releases 0.4 and
// 0.3 accept the same messages, and so do 0.2 and 0.1 as far as a conversion can help.
var unannouncedVersions = []control.Version{control.VersionSilent, control.VersionVirtual}
