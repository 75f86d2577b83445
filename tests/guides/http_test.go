//go:build deploy && linux

package guides_test

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
)

// httpRecipe returns a command that runs the guide's script against an endpoint, with steps of some seconds.
func (s *site) httpRecipe(endpoint, seconds string) string {
	s.write("step", "#!/bin/sh\necho working $1; exec sleep "+seconds)
	s.write("recipe", strings.NewReplacer("curl", "curl "+s.curlFlags(), s.urls[0], endpoint).Replace(s.code("locks", "sh", "/heartbeat")))
	return "sh recipe"
}

// proxy returns the URL of a proxy to the first node. From the second heartbeat on, it first calls fault,
// which can deliver a copy of the request.
func (s *site) proxy(fault func(r *http.Request, deliver func())) string {
	target, err := url.Parse(s.urls[0])
	check(s.T, err)

	// Unlike NewSingleHostReverseProxy, this adds no X-Forwarded-For, which a node without a secret refuses.
	node := &httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(target) }}
	if s.admin != "" {
		roots := x509.NewCertPool()
		roots.AppendCertsFromPEM([]byte(s.run("cat ca.pem")))
		node.Transport = &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		forward := func(w http.ResponseWriter) {
			clone := r.Clone(r.Context())
			clone.Body = io.NopCloser(bytes.NewReader(body))
			node.ServeHTTP(w, clone)
		}
		if strings.HasSuffix(r.URL.Path, "/heartbeat") && !bytes.Contains(body, []byte(`"seq":1}`)) {
			fault(r, func() { forward(httptest.NewRecorder()) })
		}
		if r.Context().Err() == nil {
			forward(w)
		}
	}))
	s.Cleanup(server.Close)
	return server.URL
}

// expectOneStep runs a script that must give up after one step, and release the lease before it expires.
func (s *site) expectOneStep(command string) {
	s.awaitExit(s.start(command))
	s.run(`test $(grep -c working log) = 1; grep '"cause":"left"' log`)
}

func stopAtDuplicate(s *site) {
	s.expectOneStep(s.httpRecipe(s.proxy(func(_ *http.Request, deliver func()) { deliver() }), "0"))
}

func stopAtSilence(s *site) {
	s.expectOneStep(s.httpRecipe(s.proxy(func(r *http.Request, _ func()) { <-r.Context().Done() }), "0"))
}

func killHungStep(s *site) {
	s.expectOneStep(s.httpRecipe(s.urls[0], "600"))
}
