package settings

import (
	"strings"
	"testing"

	"github.com/rollcall/rollcall/internal/incident/receivers"
)

// FuzzReceiverFlag checks that no text around a URL makes the flag show it.
func FuzzReceiverFlag(f *testing.F) {
	f.Add("slack=", ",service=web;ping=@ping.url")
	f.Add(`[[["name","`, `"]]]`)
	f.Fuzz(func(t *testing.T, before, after string) {
		const secret = "hush0123"
		if strings.Contains(before+after, secret) {
			t.Skip()
		}
		flag := receiverList{new([]receivers.Spec)}
		if err := flag.Set(before + "https://host/" + secret + after); err != nil || strings.Contains(flag.String(), secret) {
			t.Fatalf("the flag shows %q, and the error is %v", flag.String(), err)
		}
	})
}
