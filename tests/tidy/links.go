package tidy

import (
	"path"
	"regexp"
	"slices"
	"strings"
)

var (
	link     = regexp.MustCompile(`\]\(([^)\s]+)\)`)
	heading  = regexp.MustCompile(`(?m)^#+ (.*)$`)
	unmarked = regexp.MustCompile(`[^\pL\pN _-]`)
)

// CheckLinks requires the target of every relative link to exist, including the heading if the link names one. pages
// maps the path of each page to its text, and exists reports whether any other path exists.
func CheckLinks(pages map[string]string, exists func(string) bool) []Finding {
	var found []Finding
	for page, text := range pages {
		for _, at := range link.FindAllStringSubmatchIndex(text, -1) {
			target := text[at[2]:at[3]]
			if strings.Contains(target, "://") {
				continue
			}
			file, section, _ := strings.Cut(target, "#")
			if file = path.Join(path.Dir(page), file); strings.HasPrefix(target, "#") {
				file = page
			}
			there, isPage := pages[file]
			switch {
			case !isPage && !exists(file):
				found = append(found, Finding{page, "links to " + target + ", which does not exist"})
			case section != "" && !slices.Contains(sections(there), section):
				found = append(found, Finding{page, "links to " + target + ", but no heading has that name"})
			}
		}
	}
	slices.SortFunc(found, func(a, b Finding) int { return strings.Compare(a.Where+a.What, b.Where+b.What) })
	return found
}

// sections returns the link anchors of a page's headings.
func sections(text string) (names []string) {
	for _, h := range heading.FindAllStringSubmatch(text, -1) {
		names = append(names, strings.ReplaceAll(unmarked.ReplaceAllString(strings.ToLower(h[1]), ""), " ", "-"))
	}
	return names
}
