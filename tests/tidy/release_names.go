package tidy

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// upgradePages lists the pages that may map versions to commits.
var upgradePages = []string{"docs/upgrade.md"}

var (
	// releasesLine matches the line of the Makefile from which `make test-upgrade` takes the commits.
	releasesLine = regexp.MustCompile(`(?m)^RELEASES := .*$`)
	// releaseEntry matches a version and the first seven digits of its commit, which every abbreviation contains.
	releaseEntry = regexp.MustCompile(`([0-9.]+):([0-9a-f]{7})`)
)

// Release is a released version and the first seven digits of its commit.
type Release struct{ Version, Commit string }

// Releases returns the releases that the text of the Makefile lists.
func Releases(makefile string) (releases []Release) {
	for _, entry := range releaseEntry.FindAllStringSubmatch(releasesLine.FindString(makefile), -1) {
		releases = append(releases, Release{entry[1], entry[2]})
	}
	return releases
}

// CheckReleaseNames rejects the commit hash of a release in the path or the text of a file, except on the upgrade page
// and in the Makefile's list of releases. files maps the path of each file to its text.
func CheckReleaseNames(files map[string]string) []Finding {
	releases := Releases(files["Makefile"])
	if len(releases) == 0 {
		return []Finding{{"Makefile", "has no line RELEASES := version:commit ..."}}
	}
	var found []Finding
	for path, text := range files {
		if slices.Contains(upgradePages, path) {
			continue
		}
		if path == "Makefile" {
			text = releasesLine.ReplaceAllString(text, "")
		}
		for _, release := range releases {
			version, commit := release.Version, release.Commit
			advice := fmt.Sprintf("names the commit %s: use the version %s", commit, version)
			if strings.Contains(path, commit) {
				found = append(found, Finding{path, advice})
			}
			if before, _, ok := strings.Cut(text, commit); ok {
				found = append(found, Finding{fmt.Sprintf("%s:%d", path, 1+strings.Count(before, "\n")), advice})
			}
		}
	}
	slices.SortFunc(found, func(a, b Finding) int { return strings.Compare(a.String(), b.String()) })
	return found
}
