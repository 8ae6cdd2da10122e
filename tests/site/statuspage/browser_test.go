package statuspage

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"

	"rollcall/tests/must"
)

// serve serves h on a loopback address until stop is called. If address is empty, it picks a free port.
func serve(t testing.TB, h http.Handler, address string) (at string, stop func()) {
	t.Helper()
	if address == "" {
		address = "127.0.0.1:0"
	}
	l, err := net.Listen("tcp", address)
	must.Do(t, err)
	s := &http.Server{Handler: h}
	go s.Serve(l)
	t.Cleanup(func() { s.Close() })
	return l.Addr().String(), func() { s.Close() }
}

// browser is a headless Chromium that shows one page.
type browser struct {
	t   testing.TB
	ctx context.Context

	mu sync.Mutex
	// pageErrors holds JavaScript exceptions and logged errors, such as content security policy violations.
	pageErrors []string
}

// open loads the page at an address in a viewport of the given size.
func open(t testing.TB, address string, width, height int64) *browser {
	t.Helper()
	ctx, stop := chromedp.NewContext(context.Background(), chromedp.WithAllocatorOptions(
		chromedp.DisableGPU, chromedp.Flag("disable-quic", true), chromedp.Flag("disable-component-update", true),
		chromedp.Env("TMPDIR="+t.TempDir()), // Chromium leaves temporary files behind.
	))
	t.Cleanup(stop)
	b := &browser{t: t, ctx: ctx}
	must.Do(t, chromedp.Listen(ctx, b.listen))
	b.do(chromedp.EmulateViewport(width, height), chromedp.Navigate("http://"+address+"/"))
	return b
}

func (b *browser) listen(event any) {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch e := event.(type) {
	case *runtime.EventExceptionThrown:
		b.pageErrors = append(b.pageErrors, e.ExceptionDetails.Text)
	case *log.EventEntryAdded:
		if e.Entry.Level == log.EntryLevelError {
			b.pageErrors = append(b.pageErrors, e.Entry.Text)
		}
	}
}

func (b *browser) do(steps ...chromedp.Action[chromedp.Void]) {
	b.t.Helper()
	must.Do(b.t, chromedp.Do(b.ctx, steps...))
}

// value evaluates a JavaScript expression in the page.
func value[T any](b *browser, expression string) T {
	b.t.Helper()
	v, err := chromedp.Run(b.ctx, chromedp.Evaluate[T](expression))
	if err != nil {
		b.t.Fatalf("%s: %v", expression, err)
	}
	return v
}

// waitFor waits until a JavaScript expression is true in the page.
func (b *browser) waitFor(expression string) {
	b.t.Helper()
	if _, err := chromedp.Run(b.ctx, chromedp.Poll[bool](expression, chromedp.WithPollingTimeout(20*time.Second))); err != nil {
		b.t.Fatalf("%s: %v; text of the page:\n%s", expression, err, value[string](b, "document.body.innerText"))
	}
}

// waitForText waits until an element contains the given text.
func (b *browser) waitForText(element, text string) {
	b.t.Helper()
	b.waitFor(fmt.Sprintf("document.querySelector(%q)?.innerText.includes(%q)", element, text))
}
