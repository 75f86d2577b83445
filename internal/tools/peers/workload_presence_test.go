package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gorilla/websocket"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/tools/localcluster"
)

// fakeChat lists a room after 10 ms, and names its last member after another second.
type fakeChat struct {
	last int // whom person 0 hears of in place of its last member, person 38
}

func (fakeChat) nodes() []*localcluster.Process { return nil }

func (fakeChat) signTokens(context.Context, []*person) error { return nil }

func (f fakeChat) visit(ctx context.Context, p *person) error {
	backoff.Sleep(ctx, 10*time.Millisecond)
	p.noteList()
	for number := p.number % 2; number < 2*roomSize; number += 2 {
		named := number
		if number == 38 && p.number == 0 {
			backoff.Sleep(ctx, time.Second)
			named = f.last
		}
		if err := p.noteMembers(fmt.Appendf(nil, `{"user":"person-%d"}`, named), personPrefix); err != nil {
			return err
		}
	}
	<-ctx.Done()
	return ctx.Err()
}

func TestJoinsCountUntilEverybodyKnowsTheRoom(t *testing.T) {
	for last, want := range map[int]error{38: nil, 36: errUninformed, 39: errStranger, 40: errStranger} {
		synctest.Test(t, func(t *testing.T) {
			got, err := measureJoins(t.Context(), &bench{size: sizes{rooms: 2, joiners: 4}}, fakeChat{last})
			if !errors.Is(err, want) || err == nil && math.Abs(got[0]-40/1.01) > 0.01 {
				t.Errorf("person %d named last: %v (%v), want 40 joins in 1.01 s or %v", last, got, err, want)
			}
		})
	}
}

func TestPlainHeartbeatsAskToWaitUnlessTheNodeRefusesThat(t *testing.T) {
	for refusal, want := range map[string]bool{`"code":"not_found"`: true, `"code":"invalid_request","field":"background"`: false} {
		heartbeat := make(chan string, 1)
		node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			conn, err := new(websocket.Upgrader).Upgrade(w, r, nil)
			if err != nil {
				return
			}
			defer conn.Close()
			for _, frame, err := conn.ReadMessage(); err == nil; _, frame, err = conn.ReadMessage() {
				response := `{"op":"ok","epoch":7,"rid":1}`
				if strings.Contains(string(frame), `"id":"unknown"`) {
					response = `{"op":"error",` + refusal + `}`
				} else if strings.Contains(string(frame), `"op":"heartbeat"`) {
					heartbeat <- string(frame)
					return
				}
				_ = conn.WriteMessage(websocket.TextMessage, []byte(response))
			}
		}))
		defer node.Close()
		plain := &plainLeases{rollcall: &rollcall{group: group{hosts: []string{node.Listener.Addr().String()}}}}
		if err := plain.signTokens(t.Context(), nil); err != nil {
			t.Fatal(err)
		}
		err := plain.visit(t.Context(), &person{crowd: &crowd{period: time.Millisecond}, name: "person-0"})
		close(heartbeat)
		if got := <-heartbeat; !json.Valid([]byte(got)) || strings.Contains(got, `"background":true`) != want {
			t.Errorf("after %s: heartbeat %q (%v)", refusal, got, err)
		}
	}
}
