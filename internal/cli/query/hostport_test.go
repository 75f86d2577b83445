package query

import "testing"

func TestIPv6IsPrintedInOnePairOfBrackets(t *testing.T) {
	for address, want := range map[string]string{
		"2001:db8::5":    "[2001:db8::5]:8080",
		"[2001:db8::5]":  "[2001:db8::5]:8080",
		"[fe80::1%eth0]": "[fe80::1%eth0]:8080",
		"[web]":          "[web]:8080",
	} {
		if got := joinHostPort(address, 8080); got != want {
			t.Errorf("%s is printed as %s, want %s", address, got, want)
		}
	}
}
