package job

import (
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/rollcall/rollcall/api/wire"
)

func TestRecordIsBoundedAndKeepsTheLatestFailure(t *testing.T) {
	var r record
	r.add(wire.Run{Result: wire.RunFailed}).addOutput("\x1b[31mdisk\x00 full\x1b[0m\r\n")
	for range 100 {
		r.add(wire.Run{Result: wire.RunOK}).addOutput(strings.Repeat(`"€`, 5000) + "done")
		r.trim()
		r, _ = decode(r.encode())
	}
	if size := len(r.encode()); len(r.Runs) != maxRuns || size > maxOutput {
		t.Fatalf("%d runs in %d bytes", len(r.Runs), size)
	}
	if newest, oldest := r.Runs[0].Output, r.Runs[maxRuns-1].Output; !strings.HasSuffix(newest, "€done") || oldest != "disk full\n" {
		t.Errorf("the output is %q and %q", newest, oldest)
	}
}

func FuzzRecord(f *testing.F) {
	f.Add(`{"runs":[{"output_bytes":2}]}`+"\nab", "c\xff\n")
	f.Fuzz(func(t *testing.T, stored, output string) {
		r, _ := decode(stored)
		r.add(wire.Run{}).addOutput(output)
		again, ok := decode(r.encode())
		if kept := r.Runs[0].Output; !ok || again.Runs[0].Output != kept || !utf8.ValidString(kept) || len(kept) > wire.MaxRunOutput {
			t.Errorf("%q became %q, and then %+v", output, kept, again)
		}
	})
}
