package api_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
)

// A token may register in the id space of a ticket. Either discovery lists that lease, or the ticket
// can give it another address, but never both.
func TestATicketCannotChangeATargetOfDiscovery(t *testing.T) {
	testTickets(t, api.AccessRequired, api.Config{}, func(t *testing.T, s *ticketServer) {
		id, ticket := wire.TicketPrefix("eve")+"x", bearing(s.sign("eve", joining("pay")))
		path := "/v1/leases/" + id + "?ns=chat"
		session := s.connect("eve", joining("pay"))
		for owner, status := range map[string]int{`"owner":"eve",`: 200, `"owner":"bob",`: 403, "": 403} {
			epoch := into[wire.Grant](s.do("PUT", path, `{`+owner+`"service":"pay","address":"10.0.0.1","port":80}`, showing(s.first)).is(201)).Epoch
			patch := func(epoch uint64, members string) string { return fmt.Sprintf(`{"epoch":%d,%s}`, epoch, members) }
			for _, members := range []string{`"address":"192.0.2.66"`, `"port":81`, `"tags":["a"]`, `"meta":{"a":"b"}`, `"merge_meta":{"a":"c"}`} {
				s.do("PATCH", path, patch(epoch, members), ticket).is(status)
			}
			session.request("update", object{"id": id, "epoch": epoch, "address": "192.0.2.66"})
			s.do("PATCH", path, patch(epoch, `"state":"draining"`), ticket).is(200)
			s.do("PATCH", path, patch(epoch+1000, `"port":81`), ticket).is(404)

			targets := fmt.Sprint(into[[]object](s.do("GET", wire.PathPrometheus+"?ns=chat", "", showing(s.first)).is(200)))
			if strings.Contains(targets, "192.0.2.66") || strings.Contains(targets, "10.0.0.1:80") != (status == 403) {
				t.Errorf("with {%s}, the targets are %s", owner, targets)
			}
			s.do("DELETE", fmt.Sprint(path, "&epoch=", epoch), "", ticket).is(200)
		}
	})
}
