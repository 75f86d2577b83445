// This program runs a lease, a lock and a message with the client that oapi-codegen generates.
// Generate api/api.go before running go mod tidy, which otherwise drops that package's dependencies.
package main

import (
	"context"
	"fmt"
	"os"
	"reflect"

	"generated/api"
)

func main() {
	ctx := context.Background()
	client := must(api.NewClientWithResponses(os.Getenv("ROLLCALL_ADDR")))
	runLease(ctx, client)
	runLock(ctx, client)
	runMessage(ctx, client)
}

func runLease(ctx context.Context, c *api.ClientWithResponses) {
	web := api.Registration{Service: new("web"), Meta: &api.Meta{"zone": "a"}}
	var epoch int64 = must(c.RegisterLeaseWithResponse(ctx, "web-1", nil, web)).JSON201.Epoch
	for _, duplicate := range []bool{false, true} {
		expect(must(c.HeartbeatWithResponse(ctx, "web-1", nil, api.Heartbeat{Epoch: epoch, Seq: 1})).JSON200.Duplicate, duplicate)
	}
	for zone, count := range map[string]int64{"a": 1, "b": 0} {
		expect(must(c.AliveWithResponse(ctx, &api.AliveParams{Meta: &api.OfMeta{"meta.zone": zone}})).JSON200.Count, count)
	}
	expect(must(must(c.GetLeaseWithResponse(ctx, "web-1", nil)).JSON200.AsLease()).Epoch, epoch)
	expect(must(c.EndLeaseWithResponse(ctx, "web-1", &api.EndLeaseParams{Epoch: &epoch})).JSON200.Cause, "left")
}

func runLock(ctx context.Context, c *api.ClientWithResponses) {
	contender := api.Registration{Lock: new("scheduler")}
	first := must(c.RegisterNewLeaseWithResponse(ctx, nil, contender)).JSON201
	second := must(c.RegisterNewLeaseWithResponse(ctx, nil, contender)).JSON201
	expect(*first.LockState, "held")
	expect(*second.LockState, "waiting")
	contender.LockTry = new(true)
	expect(must(c.RegisterNewLeaseWithResponse(ctx, nil, contender)).ApplicationproblemJSON412.Code, "id_taken")
	must(c.EndLeaseWithResponse(ctx, first.Id, &api.EndLeaseParams{Epoch: &first.Epoch}))
	expect(must(c.GetTurnWithResponse(ctx, second.Id, &api.GetTurnParams{Epoch: second.Epoch, WaitMs: new(30000)})).JSON200.LockState, "held")
}

func runMessage(ctx context.Context, c *api.ClientWithResponses) {
	for _, body := range []any{map[string]any{"a": 1.0}, []any{"a"}, "a", false} {
		expect(must(c.SendMessageWithResponse(ctx, "web-1", nil, api.NewMessage{Body: &body})).StatusCode(), 201)
		page := must(c.ReadMessagesWithResponse(ctx, "web-1", nil)).JSON200
		expect(*page.Messages[0].Body, body)
		expect(must(c.AckMessagesWithResponse(ctx, "web-1", nil, api.Ack{UpTo: &page.Next})).JSON200.Acked, 1)
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func expect[T any](got, want T) {
	if !reflect.DeepEqual(got, want) {
		panic(fmt.Sprintf("got %v, want %v", got, want))
	}
}
