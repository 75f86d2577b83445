package demo

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/protocol/thing"
)

const (
	onlineValves = 3
	declaredID   = "valve-1"
	offlineID    = "valve-4"

	commandEvery = 4 * time.Second
)

func devices() (all []program) {
	for i := range onlineValves + 1 {
		name := fmt.Sprintf("valve-%d", i+1)
		reg := clientsdk.Registration{ID: name, Owner: name, Service: "valves", TTL: 8 * time.Second}
		all = append(all, program{id: name, service: reg.Service, kind: thing.Device, name: name, start: func(r *clientRun) {
			r.keepLease(reg)
			r.ackMail(r.lease)
		}})
	}
	return all
}

// switchOff takes a device offline, and leaves two commands that wait for it. A second call adds nothing.
func switchOff(ctx context.Context, sdk *clientsdk.Client, device *client) error {
	if run := device.run.Load(); run != nil {
		if _, err := run.lease.Leave(ctx); err != nil {
			return err
		}
		device.kill()
	}

	for i, command := range []string{"open", "close"} {
		message := clientsdk.Message{ID: sampleID(100 + i), From: "irrigation", Body: command, TTL: sampleTTL}
		if _, err := sdk.SendToOwner(ctx, device.id, message); err != nil {
			return err
		}
	}
	return nil
}

// sendCommands opens and closes the valves in turn, so that commands wait for one that the user takes offline.
func sendCommands(ctx context.Context, sdk *clientsdk.Client, log *slog.Logger) {
	for n := 0; backoff.Sleep(ctx, commandEvery); n++ {
		to := fmt.Sprintf("valve-%d", n%onlineValves+1)
		command := clientsdk.Message{From: "irrigation", Body: []string{"open", "close"}[n%2], TTL: jobTTL}
		if _, err := sdk.SendToOwner(ctx, to, command); err != nil && ctx.Err() == nil {
			log.Debug("a command was not sent", "to", to, "error", err)
		}
	}
}
