package lockname

import (
	"strings"
	"testing"
)

func TestLongestIDFitsAndKeepsTheEndOfItsHost(t *testing.T) {
	for perRequest, want := range map[bool]string{false: "rs-api-eu-7d9f8c6b5d-x2x4z", true: "pi-eu-7d9f8c6b5d-x2x4z"} {
		id := NewID(strings.Repeat("k", maxKey), "orders-api-eu-7d9f8c6b5d-x2x4z.example.com", perRequest)
		if len(id) != 128 || Host(id) != want || IsPerRequest(id) != perRequest {
			t.Errorf("per request %v: the id %s has %d bytes and the host %q", perRequest, id, len(id), Host(id))
		}
	}
}

func TestSimilarIDsAreNotPerRequest(t *testing.T) {
	for _, id := range []string{"", "req@web-abcdefghij", "job:req@web", "job:req@-abcdefghij", "job:req@web-abcdefghij.dns", "a:req@b:web-abcdefghij"} {
		if IsPerRequest(id) {
			t.Errorf("%q is per request", id)
		}
	}
}
