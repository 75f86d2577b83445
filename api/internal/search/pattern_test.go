package search

import (
	"strings"
	"testing"
	"unicode/utf8"
)

func FuzzTextFindsItself(f *testing.F) {
	for _, seed := range []string{"Pay-1", "10.0.0.1:80", "[fe80::1%eth0]:443", "http://a/b", "]:[", "ΟΔΟΣ", "İ", "ı", ":"} {
		f.Add(seed, "10.0.0.1", uint16(80))
	}
	f.Fuzz(func(t *testing.T, text, address string, port uint16) {
		if text = Trim(text); text == "" || !utf8.ValidString(text) {
			t.Skip("the route refuses it")
		}
		n, e := newNeedle(text), parseEndpoint(text)
		if n.grade(text) != identical || n.grade(strings.ToUpper(text)) > exact || n.grade(text+"x") != prefix || n.grade("") != none {
			t.Errorf("%q does not find itself", text)
		}
		if e.grade(address, port) == identical && address == "" {
			t.Errorf("%q is the address of a lease without one", text)
		}
	})
}
