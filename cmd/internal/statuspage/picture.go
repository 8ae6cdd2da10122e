// Package statuspage serves a page that shows the cluster as a picture: a square for each node. The page draws what it
// reads from the API at the same address, so the daemon keeps nothing for it, and does nothing while nobody looks.
package statuspage

import (
	"crypto/sha256"
	"embed"
	"fmt"
	"io/fs"
	"net/http"
)

//go:embed page
var embedded embed.FS

// policy lets the page load what the daemon serves, and nothing else: no inline script, no other host.
const policy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
	"base-uri 'none'; form-action 'none'; frame-ancestors 'none'"

// Handler serves the page at / and, beside it, the files that it is made of. The API must be at the same address.
func Handler() http.Handler {
	page, err := fs.Sub(embedded, "page")
	if err != nil {
		panic(err) // the name above is a valid one
	}
	files, tag := http.FileServerFS(page), tagOf(page)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h := w.Header()
		h.Set("Content-Security-Policy", policy)
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("Referrer-Policy", "no-referrer")
		h.Set("Cache-Control", "no-cache") // it is asked for each time, and sent again after an upgrade
		h.Set("ETag", tag)
		files.ServeHTTP(w, r)
	})
}

// tagOf is the same for all files of the page, so that no browser mixes those of two versions for long.
func tagOf(page fs.FS) string {
	sum := sha256.New()
	err := fs.WalkDir(page, ".", func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		b, err := fs.ReadFile(page, path)
		fmt.Fprintf(sum, "%s %d\n%s", path, len(b), b)
		return err
	})
	if err != nil {
		panic(err) // it is a part of this program
	}
	return fmt.Sprintf(`"%x"`, sum.Sum(nil)[:12])
}
