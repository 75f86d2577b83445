package leader

import (
	"testing"
	"testing/synctest"
)

func TestAwaitServingSleepsUntilTheNodeServes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var terms Terms
		woke := make(chan uint64, 1)
		go func() {
			terms.AwaitServing(t.Context())
			woke <- terms.Serving()
		}()

		synctest.Wait()
		terms.beginServing(7)
		if got := <-woke; got != 7 {
			t.Errorf("got term %d, want 7", got)
		}
		terms.AwaitServing(t.Context()) // returns at once
	})
}
