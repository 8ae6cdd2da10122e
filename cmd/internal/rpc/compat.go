package rpc

import "rollcall/control"

// unannouncedVersions lists the versions to try for a daemon that does not send versionHeader. Releases 9159206a and
// 06af87a accept the same messages, and so do a77cee4 and 79ca8ad as far as a conversion can help.
var unannouncedVersions = []control.Version{control.VersionSilent, control.VersionVirtual}
