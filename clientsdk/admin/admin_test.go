package admin_test

import (
	"crypto/ed25519"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"io"
	"slices"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/clientsdk/admin"
	"github.com/rollcall/rollcall/clientsdk/rollcalltest"
)

// start starts a node, and returns clients for a namespace other than the default.
func start(t *testing.T) (*clientsdk.Client, *admin.Client) {
	t.Helper()
	t.Parallel()
	client := rollcalltest.New(t).Client(clientsdk.Config{Namespace: "shop"})
	return client, admin.New(client)
}

func must[T any](value T, err error) func(*testing.T) T {
	return func(t *testing.T) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return value
	}
}

func TestOperatorChangesAndEndsALease(t *testing.T) {
	client, operator := start(t)
	ctx := t.Context()
	reg := wire.Registration{Service: "web", TTLMS: 3_600_000}
	epoch := must(client.Grant(ctx, "web-1", reg, clientsdk.GrantOptions{}))(t).Epoch

	services := must(operator.Services(ctx, clientsdk.Linearizable))(t)
	if len(services) != 1 || services[0].Service != "web" {
		t.Errorf("got the services %+v, want web", services)
	}

	patch := clientsdk.MergeMeta(map[string]string{"zone": "a"})
	patch.Epoch = epoch
	if got := must(operator.Patch(ctx, "web-1", patch))(t).Meta["zone"]; got != "a" {
		t.Errorf("got the zone %q, want a", got)
	}
	if got := must(operator.Drain(ctx, "web-1", epoch))(t).State; got != "draining" {
		t.Errorf("got the state %q, want draining", got)
	}
	if got := must(operator.ReleaseHeld(ctx, "web"))(t).Released; got != 0 {
		t.Errorf("got %d released leases, want 0", got)
	}

	if got := must(operator.Evict(ctx, "web-1"))(t).Cause; got != wire.CauseEvicted {
		t.Errorf("got the cause %q, want evicted", got)
	}
	if _, err := operator.Drain(ctx, "web-1", epoch); !errors.Is(err, wire.CodeLeaseEnded) {
		t.Errorf("drain after the eviction: got %v, want lease_ended", err)
	}

	var origin clientsdk.Origin
	var types []string
	for _, event := range must(operator.History(ctx, "web-1", 0, clientsdk.Linearizable, clientsdk.From(&origin)))(t) {
		types = append(types, event.Type)
	}
	if want := []string{"evicted", "draining", "updated", "registered"}; !slices.Equal(types, want) {
		t.Errorf("got the history %q, want %q", types, want)
	}
	if origin.Consistency != "linearizable" {
		t.Errorf("got the origin %+v, want a linearizable read", origin)
	}
}

func TestOperatorSettlesAndRequeuesMail(t *testing.T) {
	client, operator := start(t)
	ctx := t.Context()
	var ids []string
	var offsets []uint64
	for i := range 3 {
		sent := must(client.Send(ctx, "web-1", clientsdk.Message{Body: i}))(t)
		ids = append(ids, sent.ID)
		offsets = append(offsets, sent.Offset)
	}

	page := must(operator.Messages(ctx, "web-1", admin.MessagesQuery{After: offsets[0], Limit: 1}, clientsdk.Linearizable))(t)
	if len(page.Messages) != 1 || page.Messages[0].ID != ids[1] || page.Next != offsets[1] {
		t.Errorf("got the page %+v, want only the second message", page)
	}

	if got := must(operator.Ack(ctx, "web-1", wire.Ack{UpTo: offsets[0]}))(t); got.Acked != 1 || got.Pending != 2 {
		t.Errorf("got %+v, want 1 acked and 2 pending", got)
	}
	if got := must(operator.MessageState(ctx, "web-1", ids[0], clientsdk.Linearizable))(t).State; got != "acked" {
		t.Errorf("got the state %q, want acked", got)
	}
	const unknown = "00000000-0000-4000-8000-000000000000"
	if _, err := operator.MessageState(ctx, "web-1", unknown); !errors.Is(err, wire.CodeMessageNotFound) {
		t.Errorf("an unknown message: got %v, want message_not_found", err)
	}

	reason := `Get "https://me:secret@shop.test/pay?key=secret": EOF`
	must(operator.Nack(ctx, "web-1", wire.Nack{IDs: ids[1:], Reason: reason, GiveUp: true}))(t)
	if box := must(operator.Mailbox(ctx, "web-1", clientsdk.Linearizable))(t); box.Dead != 2 || box.Pending != 0 || box.LastOffset != offsets[2] {
		t.Errorf("got the mailbox %+v, want only 2 dead letters", box)
	}

	var dead []string
	for letter, err := range operator.DeadLetters(ctx, "web-1", clientsdk.Linearizable) {
		dead = append(dead, must(letter, err)(t).ID)
		if want := `Get "https://shop.test": EOF`; letter.Reason != want {
			t.Errorf("got the reason %q, want %q", letter.Reason, want)
		}
	}
	if !slices.Equal(dead, ids[1:]) {
		t.Errorf("got the dead letters %q, want %q", dead, ids[1:])
	}

	if got := must(operator.Requeue(ctx, "web-1", ids[2]))(t).Offset; got != offsets[2]+1 {
		t.Errorf("got the offset %d, want %d", got, offsets[2]+1)
	}
}

func TestOperatorReadsAndBacksUpTheCluster(t *testing.T) {
	_, operator := start(t)
	ctx := t.Context()

	cluster := must(operator.Cluster(ctx))(t)
	if len(cluster.Nodes) != 1 || cluster.Nodes[0].Role != "leader" {
		t.Errorf("got the nodes %+v, want one leader", cluster.Nodes)
	}

	for name, err := range map[string]error{
		"RemoveNode": operator.RemoveNode(ctx, "stranger"),
		"TransferTo": operator.TransferTo(ctx, "stranger"),
	} {
		if !errors.Is(err, wire.CodeNotFound) {
			t.Errorf("%s of an unknown node: got %v, want not_found", name, err)
		}
	}

	backup := must(operator.Backup(ctx))(t)
	defer backup.Close()
	if len(must(io.ReadAll(backup))(t)) == 0 {
		t.Error("the backup is empty")
	}
}

func TestOperatorListsKeysAndAccess(t *testing.T) {
	client, operator := start(t)
	ctx := t.Context()

	public, _, _ := ed25519.GenerateKey(nil)
	block := &pem.Block{Type: "PUBLIC KEY", Bytes: must(x509.MarshalPKIXPublicKey(public))(t)}
	key := must(client.AddTicketKey(ctx, wire.NewTicketKey{PublicKey: string(pem.EncodeToMemory(block))}))(t)
	if keys := must(operator.TicketKeys(ctx))(t); len(keys) != 1 || keys[0].ID != key.ID {
		t.Errorf("got the keys %+v, want %s", keys, key.ID)
	}

	if got := must(operator.Access(ctx))(t).Mode; got != "open" {
		t.Errorf("got the mode %q, want open", got)
	}
}
