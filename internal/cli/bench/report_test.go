package bench

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/loadgen"
)

func TestNumbersHaveCommas(t *testing.T) {
	for n, want := range map[int64]string{0: "0", 12: "12", 123: "123", 1234: "1,234", -123: "-123", -1234: "-1,234", 1234567: "1,234,567"} {
		if got := num(n); got != want {
			t.Errorf("number(%d) = %q, want %q", n, got, want)
		}
	}
}

func TestProgressPrintsLinesWithoutATerminal(t *testing.T) {
	var b bytes.Buffer
	p := newProgress(&b, false)
	for _, now := range []loadgen.Progress{
		{Phase: "grant", Done: 10, Total: 100, Elapsed: 250 * time.Millisecond},
		{Phase: "grant", Done: 100, Total: 100, Elapsed: 500 * time.Millisecond},
		{Phase: "grant", Done: 100, Total: 100, Elapsed: 750 * time.Millisecond},
		{Phase: "renew", Done: 10, Elapsed: 250 * time.Millisecond, Of: 10 * time.Second},
		{Phase: "renew", Done: 2000, Failed: 3, Elapsed: 2 * time.Second, Of: 10 * time.Second},
		{Phase: "renew", Done: 2100, Elapsed: 2250 * time.Millisecond, Of: 10 * time.Second},
		{Phase: "hold", Held: 30, Elapsed: 3 * time.Second, Of: 10 * time.Second},
	} {
		p.update(now)
	}
	p.finish()
	want := "grant     100 of 100, 200/s\nrenew     2 of 10 s, 1000/s, 3 errors\nhold      3 of 10 s, 30 held\n"
	if b.String() != want {
		t.Errorf("got %q, want %q", b.String(), want)
	}
}

func TestProgressDrawsABarOnATerminal(t *testing.T) {
	var b bytes.Buffer
	p := newProgress(&b, true)
	p.update(loadgen.Progress{Phase: "grant", Done: 50, Total: 100, Elapsed: time.Second})
	p.finish()
	if !strings.Contains(b.String(), "50 of 100") || !strings.Contains(b.String(), "\r") {
		t.Errorf("got %q", b.String())
	}
}
