package memory

import "testing"

func TestBuffersScaleWithTheLimit(t *testing.T) {
	for _, c := range []struct {
		limit            Limit
		buffer, renewals int
	}{
		{limit: 0, buffer: 64 << 20, renewals: 64 << 20},
		{limit: 1 << 60, buffer: 64 << 20, renewals: 64 << 20},
		{limit: 4 << 30, buffer: 64 << 20, renewals: 64 << 20},
		{limit: 1 << 30, buffer: 16 << 20, renewals: 64 << 20},
		{limit: 512 << 20, buffer: 8 << 20, renewals: 32 << 20},
		{limit: 1, buffer: 1 << 20, renewals: 16 << 20},
	} {
		if got := c.limit.Buffer(64 << 20); got != c.buffer {
			t.Errorf("limit %d: got a buffer of %d, want %d", c.limit, got, c.buffer)
		}
		if got := c.limit.Renewals(64 << 20); got != c.renewals {
			t.Errorf("limit %d: got %d for renewals, want %d", c.limit, got, c.renewals)
		}
	}
}
