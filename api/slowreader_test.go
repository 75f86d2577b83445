package api_test

import (
	"errors"
	"io"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/api"
)

func TestLongResponseReachesASlowReader(t *testing.T) {
	for bytesPerSecond, arrives := range map[int64]bool{4000: true, 1000: false} {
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

			began := time.Now()
			for err == nil {
				time.Sleep(time.Second)
				_, err = io.CopyN(io.Discard, res.Body, bytesPerSecond)
			}
			if took := time.Since(began); errors.Is(err, io.EOF) != arrives || took < 30*time.Second {
				t.Errorf("at %d bytes per second the response ended after %v: %v", bytesPerSecond, took, err)
			}
		})
	}
}
