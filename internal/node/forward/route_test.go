package forward

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/internal/collector"
	"github.com/rollcall/rollcall/registry"
)

// namedSink is a sink that answers at once, with its own number as the index.
type namedSink uint64

func (s *namedSink) Send(b *collector.Batch, done func([]registry.Result, collector.Commit, error)) {
	done(make([]registry.Result, len(b.Commands)), collector.Commit{Index: uint64(*s)}, nil)
}

// TestRoute checks to which sink a batch goes after each order of events; 0 means none.
func TestRoute(t *testing.T) {
	var own, link, next namedSink = 1, 2, 3
	cases := []struct {
		name string
		do   func(r *Route)
		want uint64
	}{
		{"nothing", func(*Route) {}, 0},
		{"a link", func(r *Route) { r.useLink(&link) }, 2},
		{"a link that ended", func(r *Route) { r.useLink(&link); r.DropSink(&link) }, 0},
		{"another link", func(r *Route) { r.useLink(&link); r.DropSink(&link); r.useLink(&next) }, 3},
		{"the end of an older link", func(r *Route) { r.useLink(&link); r.useLink(&next); r.DropSink(&link) }, 3},
		{"its own log", func(r *Route) { r.useLink(&link); r.UseOwnLog(&own) }, 1},
		{"a link cannot displace it", func(r *Route) { r.UseOwnLog(&own); r.useLink(&link) }, 1},
		{"nor its end", func(r *Route) { r.useLink(&link); r.UseOwnLog(&own); r.DropSink(&link) }, 1},
		{"deposed", func(r *Route) { r.UseOwnLog(&own); r.DropSink(&own) }, 0},
		{"a log that never led", func(r *Route) { r.useLink(&link); r.DropSink(&own) }, 2},
		// The link to the next leader may be up before this node knows that it
		// no longer leads.
		{"deposed with the link there already", func(r *Route) { r.UseOwnLog(&own); r.useLink(&link); r.DropSink(&own) }, 2},
	}
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := NewRoute(collector.New(collector.Config{Timeout: time.Second}))
				ctx, stop := context.WithCancel(t.Context())
				defer stop()
				go r.collector.Run(ctx)
				c.do(r)
				got, err := r.collector.Barrier(ctx)
				if got != c.want || (err == nil) != (c.want != 0) {
					t.Errorf("a batch went to %d (%v), want %d", got, err, c.want)
				}
			})
		})
	}
}
