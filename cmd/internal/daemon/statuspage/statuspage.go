// Package statuspage serves the status page, which draws each node of the cluster as a square. The page runs in the
// browser and reads the API at the same address, so the daemon keeps no state for it and does no work while it is
// closed. Its source is in the directory page; read main.js first.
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

// policy is the Content-Security-Policy. It forbids inline scripts and resources from other hosts.
const policy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
	"base-uri 'none'; form-action 'none'; frame-ancestors 'none'"

// Handler serves the page at / and its files next to it. The API must be served at the same address.
func Handler() http.Handler {
	page, err := fs.Sub(embedded, "page")
	if err != nil {
		panic(err) // The name is a valid path.
	}
	files, tag := http.FileServerFS(page), etagOf(page)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h := w.Header()
		h.Set("Content-Security-Policy", policy)
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("Referrer-Policy", "no-referrer")
		// Browsers revalidate each time, so they get the new files after an upgrade.
		h.Set("Cache-Control", "no-cache")
		h.Set("ETag", tag)
		files.ServeHTTP(w, r)
	})
}

// etagOf returns one ETag for all files of the page, so that a browser does not keep a mix of two versions.
func etagOf(page fs.FS) string {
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
		panic(err) // Reading embedded files cannot fail.
	}
	return fmt.Sprintf(`"%x"`, sum.Sum(nil)[:12])
}
