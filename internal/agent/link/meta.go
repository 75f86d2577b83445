package link

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/lib/notify"
)

const metaAddress = "address"

// meta is what the agent wants in the meta of its machine lease.
type meta struct {
	mu      sync.Mutex
	pairs   map[string]string // never changed, only replaced
	changed chan struct{}
}

func (m *meta) get() map[string]string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.pairs
}

// set cuts a value to the size that the cluster takes. An empty value removes the key.
func (m *meta) set(key, value string) {
	if value = strings.ToValidUTF8(value, "?"); len(value) > wire.MaxMetaValue {
		value = strings.ToValidUTF8(value[:wire.MaxMetaValue-len("…")], "") + "…"
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.pairs[key] != value {
		m.pairs = maps.Collect(maps.All(m.pairs))
		if m.pairs[key] = value; value == "" {
			delete(m.pairs, key)
		}
		notify.Wake(m.changed)
	}
}

// showMeta keeps the meta of a lease up to date, until ctx ends. It begins with an update, because
// an epoch that continues has the meta of the earlier process. Keys of others stay.
func (m *machine) showMeta(ctx context.Context, lease *clientsdk.Lease) {
	var shown map[string]string
	for failures := 0; ctx.Err() == nil; {
		wanted := m.meta.get()
		if maps.Equal(wanted, shown) && failures == 0 {
			await(ctx, m.meta.changed)
			continue
		}
		gone := slices.DeleteFunc(slices.Collect(maps.Keys(shown)), func(key string) bool { return wanted[key] != "" })
		updated, err := lease.Update(ctx, clientsdk.MergeMeta(wanted, gone...))
		if err != nil {
			failures++ // the copier logs why writes fail
			backoff.Sleep(ctx, retryPause(failures, m.config.TTL))
			continue
		}
		if shown[metaAddress] != wanted[metaAddress] {
			m.saveSeed()
		}
		shown, failures = maps.Clone(wanted), 0
		for key, value := range updated.Meta {
			ours := key == catalog.MetaRefused || key == catalog.MetaFailedChecks || strings.HasPrefix(key, catalog.MetaProblem) || strings.HasPrefix(key, catalog.MetaCertificates)
			if wanted[key] == "" && ours {
				shown[key] = value
			}
		}
	}
}

// summary returns the number of refusals, and the names of the records with their reasons.
func (r Refusals) summary() string {
	if len(r) == 0 {
		return ""
	}
	var parts []string
	for _, key := range slices.Sorted(maps.Keys(r)) {
		reason := r[key].Error()
		if p, ok := errors.AsType[*wire.Problem](r[key]); ok {
			reason = strings.TrimPrefix(p.Detail, "records: ") // the same at each retry
		}
		parts = append(parts, fmt.Sprintf("%s (%s)", catalog.IDOfKey(key), reason))
	}
	return fmt.Sprintf("%d: %s", len(r), strings.Join(parts, ", "))
}
