package api

import (
	"net/http"
	"strconv"
	"strings"

	"github.com/klauspost/compress/gzip"
)

// minCompressed is the size in bytes of the shortest response that is compressed.
const minCompressed = 1024

// compressed wraps h with gzip for long responses and for streams, if the client accepts it. The view of a large
// cluster has megabytes, mostly of names. Stateless compression favors speed over ratio, and an idle stream holds no
// compressor memory. The library's own wrapper is not used, because it links zstd, which costs a megabyte of locked
// memory.
func compressed(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Add("Vary", "Accept-Encoding")
		if r.Method == http.MethodHead || !acceptsGzip(r.Header.Get("Accept-Encoding")) {
			h.ServeHTTP(w, r)
			return
		}
		c := &compressor{ResponseWriter: w, status: http.StatusOK}
		defer c.close()
		h.ServeHTTP(c, r)
	})
}

// acceptsGzip reports whether an Accept-Encoding header lists gzip with a weight above zero.
func acceptsGzip(header string) bool {
	for item := range strings.SplitSeq(strings.ToLower(strings.ReplaceAll(header, " ", "")), ",") {
		if coding, weight, weighted := strings.Cut(item, ";q="); coding == "gzip" {
			q, _ := strconv.ParseFloat(weight, 64)
			return !weighted || q > 0
		}
	}
	return false
}

// compressor holds a response back until it is known to be long, to be a stream, or to be complete.
type compressor struct {
	http.ResponseWriter
	status int
	held   []byte       // the body so far, while gzip is nil
	gzip   *gzip.Writer // nil until the compressed response has begun
}

// Unwrap lets http.ResponseController set deadlines.
func (c *compressor) Unwrap() http.ResponseWriter { return c.ResponseWriter }

// WriteHeader implements http.ResponseWriter.
func (c *compressor) WriteHeader(status int) { c.status = status }

// Write implements http.ResponseWriter.
func (c *compressor) Write(p []byte) (int, error) {
	if c.gzip == nil && len(c.held)+len(p) < minCompressed {
		c.held = append(c.held, p...)
		return len(p), nil
	}
	if err := c.begin(); err != nil {
		return 0, err
	}
	return c.gzip.Write(p)
}

// FlushError sends all that has been written. A stateless compressor buffers nothing.
func (c *compressor) FlushError() error {
	if err := c.begin(); err != nil {
		return err
	}
	return http.NewResponseController(c.ResponseWriter).Flush()
}

// begin starts the compressed response, unless it has already begun.
func (c *compressor) begin() (err error) {
	if c.gzip != nil {
		return nil
	}
	c.Header().Set("Content-Encoding", "gzip")
	c.Header().Del("Content-Length")
	c.ResponseWriter.WriteHeader(c.status)
	if c.gzip, err = gzip.NewWriterLevel(c.ResponseWriter, gzip.StatelessCompression); err == nil {
		_, err = c.gzip.Write(c.held)
	}
	return err
}

// close completes the response. Errors are ignored, because they mean that the client has disconnected.
func (c *compressor) close() {
	if c.gzip != nil {
		_ = c.gzip.Close()
		return
	}
	c.ResponseWriter.WriteHeader(c.status)
	_, _ = c.ResponseWriter.Write(c.held)
}
