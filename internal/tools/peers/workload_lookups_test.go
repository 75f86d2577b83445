package main

import (
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestLookupsMustNameEveryInstance(t *testing.T) {
	for n, want := range map[int]error{0: errAnswer, instances - 1: errAnswer, instances: nil} {
		web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			_, _ = io.WriteString(w, strings.Repeat(`{"Service":{"ID":"web-1"},"Checks":[{"ServiceID":"web-1"}]}`, n))
		}))
		defer web.Close()
		dns, err := net.ListenPacket("udp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer dns.Close()
		go func() {
			const record = "\xc0\x0c\x00\x01\x00\x01\x00\x00\x00\x00\x00\x04\x0a\x00\x00\x01"
			_, from, _ := dns.ReadFrom(make([]byte, 512))
			_, _ = dns.WriteTo([]byte(dnsQuery+strings.Repeat(record, n)), from)
		}()
		for name, open := range map[string]lookupOpener{"DNS": (*catalog).openDNS, "HTTP": openHealth("stale")} {
			c, err := open(&catalog{http: web.Listener.Addr().String(), dns: dns.LocalAddr().String()}, t.Context())
			if err != nil {
				t.Fatal(err)
			}
			if err := c.SendRequest(t.Context()); !errors.Is(err, want) {
				t.Errorf("%s with %d instances: %v, want %v", name, n, err, want)
			}
			c.Close()
		}
	}
}
