package main

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"time"

	"github.com/google/uuid"
	"github.com/rollcall/rollcall/api/wire"
)

const (
	chatNS = "chat"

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
			s.Close()
		}
		return nil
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

// visit sends the frames of connect and join in the JavaScript client, each after the
// response to the previous one as that client does.
func (r *rollcall) visit(ctx context.Context, p *person) error {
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
	return stayInRoom(s, p, device, epoch)
}

// stayInRoom reads the events of a room. It sends a heartbeat one period after each response.
func stayInRoom(s *socket, p *person, device, epoch string) error {
	next := make(chan int, 1) // the seq of the next heartbeat; it also hands the sending side of s to the timer
	seq := 1
	next <- seq
	timer := time.AfterFunc(p.crowd.period, func() {
		seq := <-next
		_ = s.sendf(`{"op":"heartbeat","id":"%s","epoch":%s,"seq":%d,"rid":%d}`, device, epoch, seq, 4+seq) // receive notices a broken connection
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
		switch textBetween(frame, `"type":"`, `"`) {
		case wire.EventSnapshot:
			p.noteList()
		case "registered", wire.EventBookmark:
		default: // an error, a lost lease, or a member that has left
			return fmt.Errorf("%w: %s", errAnswer, frame)
		}
		if err := p.noteMembers(frame, `"owner":"`+personPrefix); err != nil {
			return err
		}
	}
}
