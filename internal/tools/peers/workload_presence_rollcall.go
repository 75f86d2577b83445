package main

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"time"

	"github.com/google/uuid"
	"github.com/rollcall/rollcall/api/wire"
)

const (
	chatNS      = "chat"
	ownerMarker = `"owner":"` + personPrefix

	// deviceTTL makes the JavaScript client send a heartbeat every 25 s.
	deviceTTL = 75 * time.Second
)

// signTokens registers a new key, signs the tickets, and waits until every node accepts them.
func (r *rollcall) signTokens(ctx context.Context, people []*person) error {
	public, private, _ := ed25519.GenerateKey(nil) // these three calls cannot fail
	der, _ := x509.MarshalPKIXPublicKey(public)
	body, _ := json.Marshal(wire.NewTicketKey{Name: "peers", PublicKey: string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der}))})
	c, err := dialHTTP(ctx, r.hosts[0])
	if err != nil {
		return err
	}
	defer c.Close()
	if _, err := c.exchange(c.composeRequest("POST", wire.PathTicketKeys+"?ns="+chatNS, body)); err != nil {
		return fmt.Errorf("register a key for tickets: %w", err)
	}
	for _, p := range people {
		claims := fmt.Sprintf(`"aud":%q,"sub":%q,"join":[%q]`, wire.TicketAudience+chatNS, p.name, p.room)
		p.token = signJWT("EdDSA", claims, func(text []byte) []byte { return ed25519.Sign(private, text) })
	}
	return waitReady(ctx, r, func(ctx context.Context) error {
		for node := range r.hosts {
			s, err := r.presentTicket(ctx, node, people[0].token)
			if err != nil {
				return err
			}
			refusal, err := s.callf(`{"op":"error"`, `{"op":"join","rooms":0,"rid":2}`)
			if s.Close(); err != nil {
				return err
			}
			r.hasJoin = textBetween(refusal, `"field":"`, `"`) == "rooms"
		}
		return r.probeBackground(ctx)
	})
}

func (r *rollcall) presentTicket(ctx context.Context, node int, ticket []byte) (*socket, error) {
	s, err := dialSocket(ctx, r.hosts[node], wire.PathSession, wire.SessionJSON)
	if err != nil {
		return nil, err
	}
	if _, err := s.callf(sessionOK, `{"op":"auth","ticket":"%s","rid":1}`, ticket); err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}

// visit sends the frames of the JavaScript client's connect with the option rooms, each in a write
// of its own.
func (r *rollcall) visit(ctx context.Context, p *person) error {
	if !r.hasJoin {
		return r.visitInSteps(ctx, p)
	}
	s, err := dialSocket(ctx, r.hosts[p.node], wire.PathSession, wire.SessionJSON)
	if err != nil {
		return err
	}
	defer s.Close()
	err = errors.Join(
		s.sendf(`{"op":"auth","ticket":"%s","rid":1}`, p.token),
		s.sendf(`{"ttl_ms":%d,"leave_on_close_ms":3000,"op":"join","idempotency_key":"%s","rooms":[{"service":"%s","meta":{"name":"Person %d"},"suffix":".1"}],"rid":2}`,
			deviceTTL.Milliseconds(), uuid.NewString(), p.room, p.number),
		s.sendf(`{"service":"%s","view":"leases","op":"watch","rid":3}`, p.room),
	)
	var device, epoch string
	for listed := false; err == nil && (device == "" || !listed || !p.knowsSelf()); {
		var frame []byte
		switch frame, err = s.receive(); {
		case err != nil:
		case bytes.HasPrefix(frame, []byte(`{"op":"ok","rid":2,`)):
			device, epoch = textBetween(frame, `"id":"`, `"`), textBetween(frame, `"epoch":`, `,`)
		case !bytes.HasPrefix(frame, []byte(sessionOK)):
			err = noteEvent(p, frame, ownerMarker, func() { listed = true })
		}
	}
	if err != nil {
		return err
	}
	p.noteList()
	return stayInRoom(s, p, ownerMarker, r.beatMembers(device, epoch))
}

// visitInSteps is visit for a baseline, whose client sends each frame after the response to the previous one.
func (r *rollcall) visitInSteps(ctx context.Context, p *person) error {
	s, err := r.presentTicket(ctx, p.node, p.token)
	if err != nil {
		return err
	}
	defer s.Close()
	grant, err := s.callf(sessionOK, `{"owner":"%s","ttl_ms":%d,"leave_on_close_ms":3000,"op":"register","idempotency_key":"%s","rid":2}`,
		p.name, deviceTTL.Milliseconds(), uuid.NewString())
	if err != nil {
		return err
	}
	device, epoch := textBetween(grant, `"id":"`, `"`), textBetween(grant, `"epoch":`, `,`)
	_, err = s.callf(sessionOK, `{"service":"%s","meta":{"name":"Person %d"},"op":"register","id":"%s.1","parent":{"id":"%[3]s","epoch":%s},"idempotency_key":"%s","rid":3}`,
		p.room, p.number, device, epoch, uuid.NewString())
	if err != nil {
		return err
	}
	if _, err := s.callf(sessionOK, `{"service":"%s","view":"leases","op":"watch","rid":4}`, p.room); err != nil {
		return err
	}
	return stayInRoom(s, p, ownerMarker, r.beatMembers(device, epoch))
}

// probeBackground finds out whether heartbeats may ask to wait, which an SDK does once per connection.
func (r *rollcall) probeBackground(ctx context.Context) error {
	s, err := dialSocket(ctx, r.hosts[0], wire.PathSession, wire.SessionJSON)
	if err != nil {
		return err
	}
	defer s.Close()
	const ask = `,"background":true`
	refusal, err := s.callf(`{"op":"error"`, `{"op":"heartbeat","id":"unknown","epoch":1,"seq":1%s,"rid":1}`, ask)
	if textBetween(refusal, `"field":"`, `"`) != "background" {
		r.ask = ask
	}
	return err
}

// plainLeases is a chatServer whose sessions have no ticket.
type plainLeases struct{ *rollcall }

func (r *plainLeases) signTokens(ctx context.Context, _ []*person) error {
	return r.probeBackground(ctx)
}

func (r *plainLeases) visit(ctx context.Context, p *person) error {
	s, err := dialSocket(ctx, r.hosts[p.node], wire.PathSession, wire.SessionJSON)
	if err != nil {
		return err
	}
	defer s.Close()
	grant, err := s.callf(sessionOK, `{"op":"register","id":"%s","service":"%s","meta":{"name":"Person %d"},"ttl_ms":%d,"rid":1}`,
		p.name, p.room, p.number, deviceTTL.Milliseconds())
	if err != nil {
		return err
	}
	members := r.beatMembers(p.name, textBetween(grant, `"epoch":`, `,`))
	if _, err := s.callf(sessionOK, `{"service":"%s","view":"leases","op":"watch","rid":2}`, p.room); err != nil {
		return err
	}
	return stayInRoom(s, p, `"id":"`+personPrefix, members)
}

func (r *rollcall) beatMembers(id, epoch string) string {
	return `"id":"` + id + `","epoch":` + epoch + r.ask
}

// stayInRoom reads the events of a room, in which marker precedes a person's number. It sends a heartbeat
// with the given members one period after each response.
func stayInRoom(s *socket, p *person, marker, members string) error {
	next := make(chan int, 1) // the seq of the next heartbeat; it also hands the sending side of s to the timer
	seq := 1
	next <- seq
	timer := time.AfterFunc(p.crowd.period, func() {
		seq := <-next
		_ = s.sendf(`{"op":"heartbeat",%s,"seq":%d,"rid":%d}`, members, seq, 4+seq) // receive notices a broken connection
	})
	defer timer.Stop()
	for {
		frame, err := s.receive()
		if err != nil {
			return err
		}
		if bytes.HasPrefix(frame, []byte(sessionOK)) {
			p.crowd.heartbeats.Add(1)
			seq++
			next <- seq
			timer.Reset(p.crowd.period)
			continue
		}
		if err := noteEvent(p, frame, marker, p.noteList); err != nil {
			return err
		}
	}
}

func noteEvent(p *person, frame []byte, marker string, onSnapshot func()) error {
	switch textBetween(frame, `"type":"`, `"`) {
	case wire.EventSnapshot:
		onSnapshot()
	case "registered", wire.EventBookmark:
	default: // an error, a lost lease, or a member that has left
		return fmt.Errorf("%w: %s", errAnswer, frame)
	}
	return p.noteMembers(frame, marker)
}
