package space

import (
	"cmp"
	"slices"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/membership"
	"github.com/rollcall/rollcall/internal/peer"
	"github.com/rollcall/rollcall/registry"
)

// nearlyFull is the share of a limit from which a shortage is a warning.
const nearlyFull = 0.8

// Shortages returns what the cluster lacks, the worst first. It is complete only on the leader.
func (t *Tracker) Shortages() []wire.Shortage {
	var mail registry.MailTotals
	t.cfg.Store.View(func(r *registry.Replica, _ time.Duration) { mail = r.MailTotals() })

	var list []wire.Shortage
	if s, ok := mailShortage(mail); ok {
		list = append(list, s)
	}

	state := t.stateSize(false)
	for _, d := range slices.Collect(t.knownSpaces) {
		if s, ok := t.diskShortage(d, state); ok {
			list = append(list, s)
		}
	}

	slices.SortFunc(list, func(a, b wire.Shortage) int {
		return cmp.Or(cmp.Compare(severity(b), severity(a)), cmp.Compare(a.Node, b.Node))
	})
	return list
}

func severity(s wire.Shortage) int {
	return slices.Index([]string{"", wire.RefusesMail, wire.RefusesGrants}, s.Refuses)
}

func mailShortage(mail registry.MailTotals) (wire.Shortage, bool) {
	s := wire.Shortage{Resource: wire.ResourceMailBytes, SizeBytes: mail.LimitBytes, TakenBy: wire.TakenByMail, TakenBytes: mail.Bytes}
	if mail.Bytes+messageSize >= mail.LimitBytes {
		s.Refuses = wire.RefusesMail
	}
	return s, float64(mail.Bytes) > nearlyFull*float64(mail.LimitBytes)
}

func (t *Tracker) diskShortage(d *diskSpace, state stateSize) (wire.Shortage, bool) {
	s := wire.Shortage{Node: peer.NodeOf(d.Server), Resource: wire.ResourceDisk, SizeBytes: d.Size}
	full := t.Disk(d.Server) == membership.DiskFull

	switch {
	case full:
		s.TakenBy, s.TakenBytes = wire.TakenByOtherFiles, d.Size-min(d.Size, d.Free+d.Used)
	case state.mail > state.all/2:
		s.TakenBy, s.TakenBytes = wire.TakenByMail, state.mail
	default:
		s.TakenBy, s.TakenBytes = wire.TakenByHistory, state.all-state.mail
	}

	switch {
	case full && (t.refusing.Load() || t.leaderRefuses.Load()):
		s.Refuses = wire.RefusesGrants
	case d.leftForMail(state) <= 0:
		s.Refuses = wire.RefusesMail
	}
	return s, full || s.Refuses != "" || float64(d.leftForMail(state)) < (1-nearlyFull)*float64(d.Capacity)
}

// refusal is api.ErrDiskFull with the sentence of a shortage.
type refusal struct{ shortage wire.Shortage }

func (r refusal) Error() string { return api.ErrOverloaded.Error() + ": " + r.shortage.String() }

func (refusal) Unwrap() error { return api.ErrDiskFull }
