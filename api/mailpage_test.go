package api_test

import (
	"strings"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
)

func TestPageOfMailIsBoundedByBytes(t *testing.T) {
	_, c := newServer(t)
	for range 50 {
		c.mail("a", `{"body":"`+strings.Repeat("x", 1000)+`"}`)
	}

	for name, tt := range map[string]struct {
		query    string
		options  []option
		messages int
	}{
		"no bound":              {"?wait_ms=1", nil, 50},
		"a bound":               {"", []option{header(wire.HeaderPageBytes, "5100")}, 4},
		"less than one message": {"", []option{header(wire.HeaderPageBytes, "1")}, 1},
		"a smaller limit":       {"?limit=2", []option{header(wire.HeaderPageBytes, "5100")}, 2},
	} {
		page := into[wire.MessagesPage](c.do("GET", boxOfA+"/messages"+tt.query, "", tt.options...).is(200))
		if len(page.Messages) != tt.messages || page.Next != uint64(tt.messages) {
			t.Errorf("%s: %d messages up to offset %d, want %d", name, len(page.Messages), page.Next, tt.messages)
		}
	}

	for _, bad := range []string{"0", "-1", "16k"} {
		c.do("GET", boxOfA+"/messages", "", header(wire.HeaderPageBytes, bad)).refuses(wire.CodeInvalidRequest)
	}
}
