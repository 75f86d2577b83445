package trace

import (
	"encoding/hex"
	"net/http"
	"regexp"
	"strings"
	"testing"
)

const (
	traceID = "0123456789abcdef00000000000000ff"
	spanID  = "fedcba9876543210"
	ids     = traceID + "-" + spanID
)

var headers = map[string]bool{
	"00-" + ids + "-01":                  true,
	"00-" + ids + "-00":                  true, // not sampled
	"00-" + ids + "-ff":                  true,
	"01-" + ids + "-01":                  true,
	"cc-" + ids + "-01-what-comes-later": true,

	"":                                   false,
	"00-" + ids:                          false,
	"00-" + ids + "-1":                   false,
	"00-" + ids + "-0g":                  false,
	"00-" + ids + "-01-more":             false,
	"01-" + ids + "-01.more":             false,
	"ff-" + ids + "-01":                  false,
	"0A-" + ids + "-01":                  false,
	"00_" + ids + "-01":                  false,
	"00-" + strings.ToUpper(ids) + "-01": false,

	"00-" + ids + "-01,00-" + ids + "-01":                  false, // two, joined by a proxy
	"00-" + strings.Repeat("0", 32) + "-" + spanID + "-01": false,
	"00-" + traceID + "-0000000000000000-01":               false,
}

func (p Parent) ids() string {
	return hex.EncodeToString(p.traceID[:]) + "-" + hex.EncodeToString(p.spanID[:])
}

func TestOnlyAValidHeaderGivesAParent(t *testing.T) {
	for value, valid := range headers {
		p := Of(&http.Request{Header: http.Header{"Traceparent": {value}}})
		if p.IsValid() != valid || valid && p.ids() != ids {
			t.Errorf("%q gives %s, want valid = %v", value, p.ids(), valid)
		}
		if Of(&http.Request{Header: http.Header{"Traceparent": {value, value}}}).IsValid() {
			t.Errorf("%q is valid when it is given twice", value)
		}
	}
}

// FuzzParse compares Parse with the grammar of the specification.
func FuzzParse(f *testing.F) {
	for value := range headers {
		f.Add(value)
	}
	grammar := regexp.MustCompile(`(?s)^([0-9a-f]{2})-([0-9a-f]{32})-([0-9a-f]{16})-[0-9a-f]{2}(-.*)?$`)
	f.Fuzz(func(t *testing.T, value string) {
		want := Parent{}.ids()
		m := grammar.FindStringSubmatch(value)
		if m != nil && m[1] != "ff" && (m[1] != "00" || m[4] == "") && strings.Trim(m[2], "0") != "" && strings.Trim(m[3], "0") != "" {
			want = m[2] + "-" + m[3]
		}
		if got := Parse(value); got.ids() != want || got != Parse([]byte(value)) {
			t.Errorf("%q gives %s, want %s", value, got.ids(), want)
		}
	})
}
