package transport

import (
	"strings"
	"testing"
)

func TestEndpointsAsPeopleWriteThem(t *testing.T) {
	for text, want := range map[string]string{
		"localhost":                       "http://localhost:7700",
		" n1 ":                            "http://n1:7700",
		"n1:":                             "http://n1:7700",
		"n1:80/":                          "http://n1:80",
		"n1/rollcall/":                    "http://n1:7700/rollcall",
		"10.0.0.1":                        "http://10.0.0.1:7700",
		"http://n1:7700/":                 "http://n1:7700",
		"HTTP://n1:7700":                  "http://n1:7700",
		"https://rollcall.example":        "https://rollcall.example",
		"[::1]":                           "http://[::1]:7700",
		"[::1]:7710":                      "http://[::1]:7710",
		"::1":                             "http://[::1]:7700",
		"http://[::1]:7700":               "http://[::1]:7700",
		"fe80::1%eth0":                    "http://[fe80::1%25eth0]:7700",
		"http://[fe80::1%eth0]:7700/":     "http://[fe80::1%25eth0]:7700",
		"http://[fe80::1%25eth0]:7700":    "http://[fe80::1%25eth0]:7700",
		"n1:7700 , n2:7700,":              "http://n1:7700 http://n2:7700",
		"http://n1:7700/, http://n2:7700": "http://n1:7700 http://n2:7700",
	} {
		list, err := CredentialsConfig{Endpoints: []string{text}}.endpoints(false)
		var got []string
		for _, u := range list {
			got = append(got, u.String())
		}
		if err != nil || strings.Join(got, " ") != want {
			t.Errorf("%q is %q, %v, want %q", text, got, err, want)
		}
	}
}
