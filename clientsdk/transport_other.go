//go:build !js

package clientsdk

import "net/http"

func browserTransport() http.RoundTripper { return nil }
