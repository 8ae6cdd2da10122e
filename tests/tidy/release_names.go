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

// CheckReleaseNames rejects the commit hash of a release in the path or the text of a file, except on the upgrade page
// and in the Makefile's list of releases. files maps the path of each file to its text.
func CheckReleaseNames(files map[string]string) []Finding {
	releases := releaseEntry.FindAllStringSubmatch(releasesLine.FindString(files["Makefile"]), -1)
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
			version, commit := release[1], release[2]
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
