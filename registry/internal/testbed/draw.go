package testbed

import (
	"pgregory.net/rapid"

	"github.com/rollcall/rollcall/internal/protocol/hostname"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/expiry"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
)

// FailingCommands returns the life of a lease that turns critical and fails, in a new state.
func FailingCommands() []registry.Command {
	return []registry.Command{
		&registry.SetRules{Level: core.FailureRules},
		&registry.Grant{NS: "ns", ID: "a", TTL: 500, Spec: lease.Spec{Pinged: true}},
		&registry.Patch{NS: "ns", ID: "a", Epoch: 1, State: new(lease.Draining), Check: &lease.CheckResult{Critical: true, Output: "disk full"}},
		&registry.Leave{NS: "ns", ID: "a", Epoch: 1, Failed: true, Reason: "exit code 7"},
	}
}

// drawFailures returns commands that register an id, and may make it critical and let it fail.
// They take effect if they are the first after revision.
func drawFailures(t *rapid.T, revision uint64) []registry.Command {
	ns := SomeNS.Draw(t, "ns")
	id := SomeID.Draw(t, "id")
	text := rapid.SampledFrom([]string{"", "down"}).Draw(t, "text")

	return []registry.Command{
		&registry.Grant{NS: ns, ID: id, TTL: 1000},
		&registry.Patch{NS: ns, ID: id, Epoch: revision + 1, State: new(lease.Draining), Check: &lease.CheckResult{Critical: true, Output: text}},
		&registry.Leave{NS: ns, ID: id, Epoch: revision + 1, Failed: true, Reason: text},
	}[:rapid.IntRange(2, 3).Draw(t, "steps")]
}

var (
	SomeNS      = rapid.SampledFrom([]string{"a", "b"})
	SomeID      = rapid.SampledFrom([]string{"x", "y", "z", "zz"})
	SomeService = rapid.SampledFrom([]string{"", "web", "db"})
	someKey     = rapid.SampledFrom([]string{"", "", "k1", "k2"})
	SomeTags    = rapid.SliceOfNDistinct(rapid.SampledFrom([]string{"t1", "t2", "t3"}), 0, 3, rapid.ID[string])
	someSpec    = rapid.Custom(drawSpec)
)

func drawSpec(t *rapid.T) lease.Spec {
	return lease.Spec{
		Service: SomeService.Draw(t, "service"),
		Address: rapid.SampledFrom([]string{"", "10.0.0.1"}).Draw(t, "address"),
		Port:    rapid.Uint16Max(3).Draw(t, "port"),
		Tags:    NilIfEmpty(SomeTags.Draw(t, "tags")),
		Meta:    DrawMeta(t),
	}
}

func DrawMeta(t *rapid.T) []lease.Pair {
	var meta []lease.Pair
	for _, k := range []string{"rack", hostname.MetaKey, "zone"} {
		if v := rapid.SampledFrom([]string{"", "1", "2"}).Draw(t, k); v != "" {
			meta = append(meta, lease.Pair{Key: k, Value: v})
		}
	}
	return meta
}

// NilIfEmpty makes an empty slice nil, as the codec does.
func NilIfEmpty[T any](l []T) []T {
	if len(l) == 0 {
		return nil
	}
	return l
}

// drawEpoch mostly draws one that was given, sometimes one that was not.
func drawEpoch(t *rapid.T, revision uint64) uint64 {
	return rapid.Uint64Range(0, revision+1).Draw(t, "epoch")
}

func drawSeq(t *rapid.T) uint64 {
	return rapid.OneOf(rapid.Uint64Range(0, 6), rapid.Uint64Range(registry.MaxJump-2, registry.MaxJump+8)).Draw(t, "seq")
}

func DrawCommand(t *rapid.T, revision uint64) registry.Command {
	ns, id := SomeNS.Draw(t, "ns"), SomeID.Draw(t, "id")
	switch rapid.IntRange(0, 15).Draw(t, "command") {
	case 0, 1, 2, 3:
		g := registry.Grant{
			NS: ns, ID: id, Spec: someSpec.Draw(t, "spec"), TTL: rapid.Uint32Range(500, 3000).Draw(t, "ttl"),
			IfAbsent: rapid.Bool().Draw(t, "if absent"), Key: someKey.Draw(t, "key"),
		}
		if rapid.IntRange(0, 2).Draw(t, "contends") == 0 { // the ids have no colon, so they share the lock ""
			return &registry.Contend{Grant: g, Limit: rapid.Uint32Range(1, 3).Draw(t, "limit"), Try: rapid.Bool().Draw(t, "try")}
		}
		return &g
	case 4, 5, 6:
		var beats registry.Beats
		for range rapid.IntRange(0, 4).Draw(t, "beats") {
			beats = beats.Append(drawEpoch(t, revision), drawSeq(t))
		}
		return &registry.Renew{NS: rapid.SampledFrom([]string{"", "a"}).Draw(t, "only"), Beats: beats}
	case 7:
		return &registry.RenewNamed{NS: ns, ID: id, Epoch: drawEpoch(t, revision), Seq: drawSeq(t)}
	case 8:
		return drawPatch(t, ns, id, revision)
	case 9:
		return &registry.Leave{NS: ns, ID: id, Epoch: drawEpoch(t, revision)}
	case 10:
		return &registry.Evict{NS: ns, ID: id}
	case 11:
		return drawExpire(t, revision)
	case 12, 13:
		return drawHold(t, revision)
	case 14:
		return &registry.Release{NS: ns, Service: SomeService.Draw(t, "released service")}
	}
	return &registry.Serve{
		Term: rapid.Uint64Range(1, 2).Draw(t, "term"), ClusterID: rapid.SampledFrom([]string{"c", "c", "d"}).Draw(t, "cluster"),
		Retention: drawRetention(t),
	}
}

func drawRetention(t *rapid.T) registry.Retention {
	r := DrawEventRetention(t)
	r.History.EndMS = rapid.SampledFrom([]uint64{0, 20_000, 5000}).Draw(t, "age")
	r.History.EndMax = rapid.Uint32Range(0, 6).Draw(t, "number")
	r.Mail = DrawMailLimits(t)
	return r
}

func DrawEventRetention(t *rapid.T) registry.Retention {
	return registry.Retention{
		History: history.Limits{
			EventMS:    rapid.SampledFrom([]uint64{0, 0, 20_000, 5000}).Draw(t, "age of events"),
			EventMax:   rapid.Uint32Range(0, 6).Draw(t, "number of events"),
			EventBytes: rapid.SampledFrom([]uint64{0, 0, 1000, 300}).Draw(t, "bytes of events"),
		},
	}
}

func drawPatch(t *rapid.T, ns, id string, revision uint64) registry.Command {
	c := &registry.Patch{NS: ns, ID: id, Epoch: drawEpoch(t, revision)}
	spec := someSpec.Draw(t, "spec")
	if rapid.Bool().Draw(t, "names state") {
		c.State = new(rapid.SampledFrom([]lease.State{lease.Alive, lease.Draining}).Draw(t, "state"))
	}
	if rapid.Bool().Draw(t, "names address") {
		c.Address = &spec.Address
	}
	if rapid.Bool().Draw(t, "names port") {
		c.Port = &spec.Port
	}
	if rapid.Bool().Draw(t, "names tags") {
		c.Tags = &spec.Tags
	}
	if rapid.Bool().Draw(t, "names meta") {
		c.Meta = &spec.Meta
	}
	return c
}

func drawExpire(t *rapid.T, revision uint64) registry.Command {
	return &registry.Expire{Term: rapid.Uint64Range(1, 2).Draw(t, "term"), StallMS: 7, Expirations: drawExpirations(t, revision)}
}

func drawExpirations(t *rapid.T, revision uint64) (expirations []expiry.Expiration) {
	for range rapid.IntRange(0, 3).Draw(t, "expirations") {
		expirations = append(expirations, expiry.Expiration{Epoch: drawEpoch(t, revision), Seq: rapid.Uint64Range(0, 3).Draw(t, "seq"), AgeMS: 1100, OverdueMS: 100})
	}
	return expirations
}

func drawHold(t *rapid.T, revision uint64) registry.Command {
	return &registry.Hold{
		Term: rapid.SampledFrom([]uint64{1, 1, 1, 2}).Draw(t, "term"), NS: SomeNS.Draw(t, "held ns"), Service: SomeService.Draw(t, "held service"),
		Reason: rapid.SampledFrom([]string{"", "2 of 3"}).Draw(t, "reason"), MaxMS: rapid.Uint64Range(0, 5000).Draw(t, "max"),
		RestMS: rapid.Uint64Range(0, 5000).Draw(t, "rest"), Expirations: drawExpirations(t, revision),
	}
}

func DrawEntry(t *rapid.T, revision uint64) registry.Entry {
	e := registry.Entry{Wall: rapid.Int64Range(-5, 100_000).Draw(t, "wall"), Advance: rapid.Uint32Range(0, 3000).Draw(t, "advance"), Proposer: "n1"}
	if rapid.IntRange(0, 5).Draw(t, "rules change") == 0 {
		e.Commands = append(e.Commands, &registry.SetRules{
			Level:         core.LatestRules - rapid.Uint32Range(0, core.LatestRules).Draw(t, "rules behind"), // rapid prefers small numbers
			FirstRevision: rapid.SampledFrom([]uint64{0, 0, 20}).Draw(t, "first revision"),
		})
	}
	if rapid.IntRange(0, 15).Draw(t, "skips") == 15 {
		e.Commands = append(e.Commands, &registry.SkipRevisions{})
	}
	for range rapid.IntRange(0, 3).Draw(t, "commands") {
		if rapid.IntRange(0, 7).Draw(t, "delivers") == 7 {
			e.Commands = append(e.Commands, DrawDeliver(t))
		}
		if rapid.IntRange(0, 7).Draw(t, "cancels") == 7 {
			e.Commands = append(e.Commands, &registry.DeleteMail{NS: "a", Owner: SomeRecipient.Draw(t, "owner"), Message: new(drawMessageID(t))})
		}
		if rapid.IntRange(0, 7).Draw(t, "forgets") == 7 {
			e.Commands = append(e.Commands, &registry.ForgetOwner{NS: "a", Owner: SomeRecipient.Draw(t, "owner"), Mailbox: SomeID.Draw(t, "id")})
		}
		if rapid.IntRange(0, 3).Draw(t, "pings") == 3 {
			e.Commands = append(e.Commands, DrawPing(t))
		}
		if rapid.IntRange(0, 3).Draw(t, "fails") == 3 {
			e.Commands = append(e.Commands, drawFailures(t, revision)...)
		}
		if rapid.IntRange(0, 3).Draw(t, "drains") == 3 {
			e.Commands = append(e.Commands, &registry.Grant{
				NS: SomeNS.Draw(t, "ns"), ID: SomeID.Draw(t, "id"), TTL: 1000, Draining: rapid.Bool().Draw(t, "draining"), Continues: drawEpoch(t, revision),
			})
		}
		if rapid.Bool().Draw(t, "of mail") {
			e.Commands = append(e.Commands, DrawMailCommand(t, rapid.SampledFrom([]uint64{0, 0, revision}).Draw(t, "mail epoch")))
			continue
		}
		e.Commands = append(e.Commands, DrawCommand(t, revision))
	}
	return e
}

func DrawPing(t *rapid.T) registry.Command {
	c := &registry.Ping{NS: SomeNS.Draw(t, "ns"), ID: SomeID.Draw(t, "id"), TTL: rapid.SampledFrom([]uint32{0, 0, 500, 3000}).Draw(t, "ttl"), DefaultTTL: 1000}
	if rapid.Bool().Draw(t, "names values") {
		spec := someSpec.Draw(t, "spec")
		c.Address = &spec.Address
		c.Port = &spec.Port
		c.Tags = &spec.Tags
		c.Meta.Set = spec.Meta
		if rapid.Bool().Draw(t, "names service") {
			c.Service = &spec.Service
		}
	}

	c.Failed = rapid.IntRange(0, 4).Draw(t, "failed") == 4
	if c.Failed {
		c.Reason = "exit code 1"
	}
	return c
}
