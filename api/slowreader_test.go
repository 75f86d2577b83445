package api_test

import (
	"io"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/api"
)

func TestLongResponseReachesASlowReader(t *testing.T) {
	const s = time.Second
	for name, test := range map[string]struct {
		pauses  []time.Duration // before each read of 16 KiB; the rest is read at once
		arrives bool
	}{
		"less than 16 kbit/s":    {[]time.Duration{10 * s, 10 * s, 10 * s, 10 * s, 10 * s}, true},
		"a stall after progress": {[]time.Duration{20 * s, 20 * s, 45 * s}, true},
		"no progress":            {[]time.Duration{31 * s}, false},
		"too long a stall":       {[]time.Duration{25 * s, 25 * s, 25 * s, 91 * s}, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			n := newNode()
			_, c := servePipes(t, api.Config{Node: n})
			grantCrowd(n)

			req, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, c.base+"/v1/watch?service=web", http.NoBody)
			res, err := c.http.Do(req)
			if err != nil {
				t.Fatal(err)
			}
			defer res.Body.Close()

			for _, pause := range test.pauses {
				time.Sleep(pause)
				_, _ = io.CopyN(io.Discard, res.Body, 16<<10) // the last read repeats an error
			}
			if _, err := io.Copy(io.Discard, res.Body); (err == nil) != test.arrives {
				t.Errorf("%s: the response ended with the error %v", name, err)
			}
		})
	}
}

// A read from a pipe returns at most one write of the server.
func TestLongResponseIsNotCutForAFastReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode()
		_, c := servePipes(t, api.Config{Node: n})
		grantCrowd(n)

		longestWrite := func(pause time.Duration) (longest int) {
			req, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, c.base+"/v1/alive?limit=1000", http.NoBody)
			res, err := c.http.Do(req)
			if err != nil {
				t.Fatal(err)
			}
			defer res.Body.Close()

			time.Sleep(pause)
			for buf, size := make([]byte, 1<<20), 0; err == nil; longest = max(longest, size) {
				size, err = res.Body.Read(buf)
			}
			synctest.Wait() // until the connection is idle
			return longest
		}

		first, afterFast, afterSlow := longestWrite(0), longestWrite(2*time.Second), longestWrite(0)
		if first > 16<<10 || afterFast < 100<<10 || afterSlow > 16<<10 {
			t.Errorf("the longest writes have %d bytes at first, %d after a fast response, and %d after a slow one", first, afterFast, afterSlow)
		}
	})
}
