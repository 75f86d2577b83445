//go:build !js

package transport

import "net/http"

func browserTransport() http.RoundTripper { return nil }
