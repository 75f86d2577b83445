package transport

import (
	"context"
	"io"
	"net/http"
	"strings"
	"syscall/js"
)

// browserTransport returns a transport that uses the Fetch API. It returns nil under Node.js,
// where net/http never calls fetch and connects only to listeners of the same program.
func browserTransport() http.RoundTripper {
	if process := js.Global().Get("process"); process.Type() == js.TypeObject && strings.HasPrefix(process.Get("argv0").String(), "node") {
		return nil
	}
	return new(fetchTransport)
}

// fetchTransport adapts the client's requests to the rules of a browser.
type fetchTransport struct {
	fetch http.Transport // calls fetch only as long as it has no dialer
}

func (t *fetchTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	ctx := req.Context()
	req = req.Clone(ctx)
	req.Header.Del("User-Agent")                 // a node's CORS response does not allow it
	req.Header.Set("js.fetch:redirect", "error") // fetch follows redirects without asking noRedirect
	res, err := t.fetch.RoundTrip(req)
	if err != nil {
		return nil, err
	}
	body := res.Body
	res.Body = &fetchBody{body: body, ctx: ctx, stop: context.AfterFunc(ctx, func() { body.Close() })}
	return res, nil
}

// fetchBody is a response body that ends with the context of its request. net/http watches
// that context only until the headers have arrived.
type fetchBody struct {
	body io.ReadCloser
	ctx  context.Context
	stop func() bool
}

func (b *fetchBody) Read(p []byte) (int, error) {
	n, err := b.body.Read(p)
	if err != nil && b.ctx.Err() != nil {
		err = b.ctx.Err() // a stream that was cancelled reads as io.EOF
	}
	return n, err
}

func (b *fetchBody) Close() error {
	b.stop()
	return b.body.Close()
}
