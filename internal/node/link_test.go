package node

import (
	"context"
	"testing"
	"testing/synctest"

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
		do   func(r *route)
		want uint64
	}{
		{"nothing", func(*route) {}, 0},
		{"a link", func(r *route) { r.useLink(&link) }, 2},
		{"a link that ended", func(r *route) { r.useLink(&link); r.dropSink(&link) }, 0},
		{"another link", func(r *route) { r.useLink(&link); r.dropSink(&link); r.useLink(&next) }, 3},
		{"the end of an older link", func(r *route) { r.useLink(&link); r.useLink(&next); r.dropSink(&link) }, 3},
		{"its own log", func(r *route) { r.useLink(&link); r.useOwnLog(&own) }, 1},
		{"a link cannot displace it", func(r *route) { r.useOwnLog(&own); r.useLink(&link) }, 1},
		{"nor its end", func(r *route) { r.useLink(&link); r.useOwnLog(&own); r.dropSink(&link) }, 1},
		{"deposed", func(r *route) { r.useOwnLog(&own); r.dropSink(&own) }, 0},
		{"a log that never led", func(r *route) { r.useLink(&link); r.dropSink(&own) }, 2},
		// The link to the next leader may be up before this node's judge knows that the
		// node no longer leads.
		{"deposed with the link there already", func(r *route) { r.useOwnLog(&own); r.useLink(&link); r.dropSink(&own) }, 2},
	}
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := &route{collector: collector.New(collector.Config{Patience: quorumTimeout})}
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
