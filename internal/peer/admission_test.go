package peer

import (
	"testing"
	"testing/synctest"
)

func TestIdlePlainConnectionsLockNobodyOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, n1, n2 := pair(t)
		n1.HandleCall("echo", echoCall)
		for range plainPerSource + 10 {
			h := hello{kind: kindCall, helloBody: helloBody{From: identity("n3")}}
			if _, err := exchangeHello(raw(t, m.Host("h3"), n1.Addr()), h); err != nil {
				t.Fatal(err)
			}
		}
		synctest.Wait()
		if n := n1.conns.count(); n != plainPerSource {
			t.Errorf("one source has %d connections", n)
		}
		if err := n2.Call(t.Context(), n1.Addr(), "", "echo", nil, nil); err != nil {
			t.Error(err)
		}
	})
}
