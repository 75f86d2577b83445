package dns

import (
	"strconv"
	"testing"
	"testing/synctest"
	"time"
)

func TestAServiceIsNotCopiedAgainWhenAnotherChanges(t *testing.T) {
	f := startServer(t, Config{})
	f.registerMany("web", 3)
	name := f.server.naming.parseName("web.service.rollcall.")
	first, _ := f.server.source.(*catalog).findEndpoints(name)
	f.registerMany("db", 1)
	if second, _ := f.server.source.(*catalog).findEndpoints(name); first == nil || second != first {
		t.Errorf("got the copies %p and %p, want the same", first, second)
	}
}

func TestALargeValueIsReusedForABoundedTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var c cache[uint64]
		expect := func(revision, want uint64) {
			got := c.load("web", revision, func() (uint64, int) {
				time.Sleep(100 * time.Millisecond)
				return revision, 100_000
			})
			if got != want {
				t.Errorf("at revision %d: got the value of %d, want that of %d", revision, got, want)
			}
		}
		expect(1, 1)
		expect(2, 1)
		time.Sleep(time.Second)
		go expect(3, 3)
		synctest.Wait()
		expect(3, 1) // does not wait for the query that builds
		time.Sleep(time.Second)
		expect(3, 3)
	})
}

func TestTheCacheIsBounded(t *testing.T) {
	for size, want := range map[int]int{1: maxCacheEntries, maxCacheSize / 10: 10} {
		var c cache[int]
		for i := range want + 5 {
			c.load(strconv.Itoa(i), 1, func() (int, int) { return i, size })
		}
		if len(c.entries) != want || c.size != want*size {
			t.Errorf("values of size %d: %d entries of size %d, want %d entries", size, len(c.entries), c.size, want)
		}
	}
}
