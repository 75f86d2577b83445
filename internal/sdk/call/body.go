package call

import (
	"fmt"
	"io"
	"net/http"
)

// Body is the body of a Caller.Bulk request. It may be larger than the memory.
type Body struct {
	Media string // media type
	Size  int64  // in bytes
	// Open returns a reader at the beginning of the body. It is called once for each try.
	Open func() (io.Reader, error)
}

// ApplyTo makes b the body of req. b may be nil.
func (b *Body) ApplyTo(req *http.Request) error {
	if b == nil {
		req.Header.Set("Accept", "*/*")
		return nil
	}
	r, err := b.Open()
	if err != nil {
		return fmt.Errorf("read the request body: %w", err)
	}
	req.Body, req.ContentLength = io.NopCloser(r), b.Size
	req.Header.Set("Content-Type", b.Media)
	return nil
}
