package discovery

import (
	"errors"
	"net/url"
	"strconv"
	"testing"
	"testing/synctest"

	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/registry/lease"
)

func FuzzTargetIsOnlyAHost(f *testing.F) {
	for _, address := range []string{"web", "10.0.0.9", "[::1]", "::1%a]/b", "u@a"} {
		f.Add(address)
	}
	f.Fuzz(func(t *testing.T, address string) {
		target, ok := targetOf(&lease.Spec{Address: address, Port: 80})
		if !ok {
			return
		}
		if u, err := url.Parse("http://" + target); err != nil || *u != (url.URL{Scheme: "http", Host: target}) || u.Port() != "80" {
			t.Errorf("target %q is the URL %#v, %v", target, u, err)
		}
	})
}

func TestTargetListsHaveBoundedMemory(t *testing.T) {
	ls, body := newTargetLists(), make([]byte, 1<<20)
	for i := range 2 * maxCachedLists {
		ls.keepList(strconv.Itoa(i), &targetList{body: body})
	}
	if len(ls.byKey) != maxCachedListBytes>>20 {
		t.Fatalf("%d MiB are cached", len(ls.byKey))
	}
	for i := range 2 * maxCachedLists {
		ls.keepList(strconv.Itoa(i), &targetList{})
	}
	if len(ls.byKey) != maxCachedLists || ls.cachedBytes != 0 {
		t.Errorf("%d lists of %d bytes are cached", len(ls.byKey), ls.cachedBytes)
	}
}

func TestOneTargetListIsMadeAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ls := newTargetLists()
		var inner error
		_, outer := ls.findOrMake(t.Context(), "a", listPoint{}, func() *targetList {
			_, inner = ls.findOrMake(t.Context(), "b", listPoint{}, func() *targetList { return &targetList{} })
			return &targetList{}
		})
		if outer != nil || !errors.Is(inner, backend.ErrOverloaded) {
			t.Errorf("the first request got %v, the second %v", outer, inner)
		}
	})
}
