// Package manual writes a command's manual pages and completions from its help. Commands import it only where they are
// built with the tag manual, and do nothing else then: see `make manual`.
package manual

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/cobra/doc"

	"rollcall/cmd/internal/config"
)

// Write writes a page for the command and each below it into the directory that the command line names, and ends the
// process. Pages are dated by SOURCE_DATE_EPOCH.
func Write(c *cobra.Command, section string) {
	if len(os.Args) != 2 {
		fmt.Fprintf(os.Stderr, "usage: %s DIRECTORY\n", os.Args[0])
		os.Exit(2)
	}
	dir := os.Args[1]
	c.DisableAutoGenTag = true
	err := doc.GenManTree(c, &doc.GenManHeader{Section: section, Source: "Rollcall", Manual: "Rollcall"}, dir)
	if c.HasSubCommands() { // others are started by systemd
		to := filepath.Join(dir, c.Name())
		err = errors.Join(err, c.GenBashCompletionFileV2(to+".bash", true), c.GenFishCompletionFile(to+".fish", true),
			c.GenZshCompletionFile(to+".zsh"))
	}
	if err != nil {
		fmt.Fprintf(os.Stderr, "write the manual of %s: %v\n", c.Name(), err)
		os.Exit(1)
	}
	os.Exit(0)
}

// Handbook copies the manual for operators and programs from tree, the root of the sources, into the one directory to.
// Links between its pages are rewritten. A link to a file that is not installed is replaced by its text.
func Handbook(tree, to string) error {
	pages, err := installedNames(os.DirFS(tree))
	if err != nil {
		return fmt.Errorf("list the pages of the manual: %w", err)
	}
	for page, name := range pages {
		text, err := os.ReadFile(filepath.Join(tree, page))
		if err != nil {
			return fmt.Errorf("read the manual: %w", err)
		}
		if err := os.WriteFile(filepath.Join(to, name), []byte(relink(string(text), path.Dir(page), pages)), 0o644); err != nil {
			return fmt.Errorf("write the manual: %w", err)
		}
	}
	return nil
}

// installedNames maps the path of each page to its installed name. cmd/README.md is the first page, and every other
// README.md is named after its directory. A page below docs/ keeps its name, with dashes for slashes, and also keeps
// the prefix "docs-" if another page has that name.
func installedNames(tree fs.FS) (map[string]string, error) {
	pages := map[string]string{"cmd/README.md": "README.md"}
	for _, pattern := range []string{"cmd/*/README.md", "cmd/*/*/README.md", "cmd/*/*/*/README.md", "view/README.md", "control/README.md"} {
		found, err := fs.Glob(tree, pattern)
		if err != nil {
			return nil, err
		}
		for _, page := range found {
			pages[page] = path.Base(path.Dir(page)) + ".md"
		}
	}
	err := fs.WalkDir(tree, "docs", func(page string, _ fs.DirEntry, err error) error {
		if err != nil || path.Ext(page) != ".md" {
			return err
		}
		name := strings.ReplaceAll(page, "/", "-")
		if short := strings.TrimPrefix(name, "docs-"); !slices.Contains(slices.Collect(maps.Values(pages)), short) {
			name = short
		}
		pages[page] = name
		return nil
	})
	return pages, err
}

var link = regexp.MustCompile(`\[([^\[\]]*)\]\(([^()#\s]+)(#[^()\s]*)?\)`)

// relink has the links of a page from dir lead to where the pages are.
func relink(text, dir string, pages map[string]string) string {
	return link.ReplaceAllStringFunc(text, func(found string) string {
		m := link.FindStringSubmatch(found)
		what, to, heading := m[1], m[2], m[3]
		if strings.Contains(to, "://") {
			return found
		}
		if name := pages[path.Join(dir, to)]; name != "" {
			return fmt.Sprintf("[%s](%s%s)", what, name, heading)
		}
		return what
	})
}

// Configuration is the manual page rollcall.toml(5): every key, and the example that is told of them in full.
func Configuration(example string) string {
	var b strings.Builder
	fmt.Fprintf(&b, ".TH \"ROLLCALL.TOML\" \"5\" %q \"Rollcall\" \"Rollcall\"\n", date().Format("Jan 2006"))
	b.WriteString(".SH NAME\nrollcall.toml \\- the configuration of a Rollcall cluster\n.SH DESCRIPTION\n")
	fmt.Fprintf(&b, "%s is one file for the whole cluster, the same on every node. It is TOML.\n", roff(config.DefaultPath))
	b.WriteString("rollcalld reads it when it starts. Unknown keys and impossible values are errors, which\n" +
		"\\fBrollcall config check\\fP finds anywhere, and \\fBrollcalld \\-\\-check\\fP on a node.\n.SH KEYS\n" +
		"Each is a flag of rollcalld, too, with dashes for underscores. \\fBnode\\fP and \\fBaddress\\fP are for one node alone,\n" +
		"and have no place in a file for all of them.\n")
	for _, k := range config.Keys {
		fmt.Fprintf(&b, ".TP\n\\fB%s\\fP\n%s", roff(k.Name), valueOfFlag.ReplaceAllString(roff(k.Usage), `\fI$1\fP`))
		if is := k.Default(); is != "" {
			fmt.Fprintf(&b, ". Default: %s", roff(is))
		}
		b.WriteString("\n")
	}
	b.WriteString(".SH EXAMPLE\nIt has the tables [[group]], too, of which there must be one.\n.PP\n.nf\n")
	for line := range strings.Lines(example) {
		b.WriteString(roff(line))
	}
	b.WriteString(".fi\n.SH SEE ALSO\n\\fBrollcalld(8)\\fP, \\fBrollcall\\-config(1)\\fP, \\fBrollcall\\-doctor(1)\\fP; " +
		"the manual for operators is beside the examples, in share/doc/rollcall/manual/README.md.\n")
	return b.String()
}

var valueOfFlag = regexp.MustCompile("`([^`]*)`")

// roff writes text so that it is shown as it is.
func roff(text string) string {
	text = strings.NewReplacer(`\`, `\e`, "-", `\-`, "'", `\(aq`).Replace(text)
	if strings.HasPrefix(text, ".") {
		text = `\&` + text
	}
	return text
}

// date is that of the sources, where it is told.
func date() time.Time {
	if s, err := strconv.ParseInt(os.Getenv("SOURCE_DATE_EPOCH"), 10, 64); err == nil {
		return time.Unix(s, 0).UTC()
	}
	return time.Now()
}
