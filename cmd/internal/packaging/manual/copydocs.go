package manual

import (
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"
)

// CopyDocs copies the directory docs from tree, the root of the sources, into the directory to. Every file keeps its
// relative path. A link that leaves docs is replaced by its text, because its target is not installed.
func CopyDocs(tree, to string) error {
	docs := os.DirFS(filepath.Join(tree, "docs"))
	err := fs.WalkDir(docs, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		target := filepath.Join(to, "docs", name)
		if entry.IsDir() {
			return os.MkdirAll(target, 0o755)
		}
		text, err := fs.ReadFile(docs, name)
		if err != nil {
			return err
		}
		if path.Ext(name) == ".md" {
			text = []byte(unlinkOutside(string(text), path.Dir(name)))
		}
		return os.WriteFile(target, text, 0o644)
	})
	if err != nil {
		return fmt.Errorf("copy the manual: %w", err)
	}
	return nil
}

var link = regexp.MustCompile(`!?\[((?:[^\[\]]|\[[^\[\]]*\])*)\]\(([^()#\s]+)(?:#[^()\s]*)?\)`)

// unlinkOutside replaces each relative link that leaves docs with its text. dir is the page's directory below docs.
func unlinkOutside(text, dir string) string {
	return link.ReplaceAllStringFunc(text, func(found string) string {
		m := link.FindStringSubmatch(found)
		label, target := m[1], m[2]
		if strings.Contains(target, "://") || filepath.IsLocal(path.Join(dir, target)) {
			return found
		}
		return label
	})
}
