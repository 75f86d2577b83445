package clientsdk

import (
	"maps"
	"reflect"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/rollcall/rollcall/api/wire"
)

func TestViewListFollowsChangesAndKeepsEarlierLists(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		set, model := newLeaseSet(), map[string]wire.Lease{}
		var got, want [][]wire.Lease
		ids := rapid.StringMatching(`[a-h]`)

		t.Repeat(map[string]func(*rapid.T){
			"put": func(t *rapid.T) {
				l := wire.Lease{ID: ids.Draw(t, "id"), Epoch: rapid.Uint64().Draw(t, "epoch")}
				model[l.ID] = l
				set.update(l.ID, &l)
			},
			"delete": func(t *rapid.T) {
				id := ids.Draw(t, "id")
				delete(model, id)
				set.update(id, nil)
			},
			"list": func(*rapid.T) {
				sorted := []wire.Lease{}
				for _, id := range slices.Sorted(maps.Keys(model)) {
					sorted = append(sorted, model[id])
				}
				got = append(got, set.list())
				want = append(want, sorted)
			},
		})

		if !reflect.DeepEqual(got, want) {
			t.Fatalf("got the lists %v, want %v", got, want)
		}
	})
}
