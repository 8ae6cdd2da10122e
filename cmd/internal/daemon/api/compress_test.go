package api

import (
	"compress/gzip"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"rollcall/tests/must"
)

func TestCompressionKeepsStatusAndBody(t *testing.T) {
	for _, c := range []struct {
		accept     string
		words      int
		compressed bool
	}{
		{"gzip", 0, false}, {"gzip", 10, false}, {"gzip", 1000, true}, {"br, GZIP; q=0.5", 1000, true},
		{"", 1000, false}, {"gzip;q=0", 1000, false}, {"zstd", 1000, false},
	} {
		w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/", nil)
		r.Header.Set("Accept-Encoding", c.accept)
		compressed(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(http.StatusConflict)
			for range c.words {
				io.WriteString(w, "word ")
			}
		})).ServeHTTP(w, r)
		var body io.Reader = w.Body
		isCompressed := w.Result().Header.Get("Content-Encoding") == "gzip"
		if isCompressed {
			var err error
			body, err = gzip.NewReader(body)
			must.Do(t, err)
		}
		text, err := io.ReadAll(body)
		if err != nil || isCompressed != c.compressed || w.Code != http.StatusConflict || string(text) != strings.Repeat("word ", c.words) {
			t.Errorf("%+v: status %d, compressed %v, %d bytes, %v", c, w.Code, isCompressed, len(text), err)
		}
	}
}
