package admin_test

import (
	"errors"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/clientsdk/admin"
)

func TestAvailabilitySelectsThingsAndRange(t *testing.T) {
	client, operator := start(t)
	ctx := t.Context()
	for _, service := range []string{"api", "pay", "web"} {
		must(client.Grant(ctx, service+"-1", wire.Registration{Service: service, TTLMS: 3_600_000}, clientsdk.GrantOptions{}))(t)
	}

	since := time.Now().Add(-time.Hour).Truncate(time.Second)
	query := admin.AvailabilityQuery{Since: since, Kinds: []string{"service", "job"}, Names: []string{"web", "api"}, AllNamespaces: true}
	report := must(operator.Availability(ctx, query, clientsdk.Linearizable))(t)
	if len(report.Things) != 2 || report.Things[0].NS != "shop" || !report.Since.Time().Equal(since) {
		t.Errorf("got %+v, want api and web of shop since %v", report, since)
	}

	for field, query := range map[string]admin.AvailabilityQuery{
		"month": {Month: "2001-01"},
		"tz":    {TZ: "Mars/Olympus"},
		"since": {Since: since, Until: since},
	} {
		_, err := operator.Availability(ctx, query)
		if problem, _ := errors.AsType[*wire.Problem](err); problem == nil || problem.Field != field {
			t.Errorf("%+v: got %v, want a problem with the field %s", query, err, field)
		}
	}
}
