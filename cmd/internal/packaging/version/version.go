// Package version reports the version of this build.
//
// A version is one word, such as 0.9-20261228175600-g1a2b3c4d. It consists of Number, the time of the commit in UTC and
// the commit, followed by -dirty if the tree had uncommitted changes. This is the form of `git describe`, so git
// accepts the version as the name of the commit. A build that cannot find its commit reports only Number.
//
// describe.sh derives the same version for the Makefile, and the version of the packages.
package version

import (
	_ "embed"
	"fmt"
	"runtime/debug"
	"time"
)

// Number is the version number of this source tree. describe.sh reads it from this line.
const Number = "0.9"

// stamp is the whole version. The Makefile sets it through the linker, and a plain go build leaves it empty.
var stamp string

// archived holds the Unix time and the hash of the commit in a tree that `git archive` has written (see
// .gitattributes). In a checkout it holds a placeholder.
//
//go:embed archived.txt
var archived string

// String returns the version of this build.
func String() string {
	if stamp != "" {
		return stamp
	}
	// The archive takes precedence, because it may have been unpacked inside an unrelated repository.
	var seconds int64
	var commit string
	if _, err := fmt.Sscan(archived, &seconds, &commit); err == nil {
		return format(time.Unix(seconds, 0), commit)
	}
	return fromBuildInfo()
}

// fromBuildInfo returns the version for the commit that the go command has recorded, or Number if there is none.
func fromBuildInfo() string {
	recorded := map[string]string{}
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, s := range info.Settings {
			recorded[s.Key] = s.Value
		}
	}
	committed, err := time.Parse(time.RFC3339, recorded["vcs.time"])
	if err != nil {
		return Number
	}
	version := format(committed, recorded["vcs.revision"])
	if recorded["vcs.modified"] == "true" {
		version += "-dirty"
	}
	return version
}

func format(committed time.Time, commit string) string {
	return fmt.Sprintf("%s-%s-g%.8s", Number, committed.UTC().Format("20060102150405"), commit)
}
