package clientsdk

import (
	"net/url"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
)

// FuzzLink sends a session whatever a node could send. An answer must reach at most one
// caller, the one that has asked, and only once.
func FuzzLink(f *testing.F) {
	f.Add([]byte(`{"op":"ok","rid":7,"revision":1}`))
	f.Add([]byte(`{"op":"error","rid":null,"code":"invalid"}`))
	f.Add([]byte(`{"op":"message","ns":"default","to":"a","message":{"id":"x","offset":1,"body":{}}}`))
	f.Add([]byte(`{"op":"lost","id":"a","epoch":1,"certificate":{}}`))
	f.Fuzz(func(t *testing.T, frame []byte) {
		l := newLink(&url.URL{Host: "node"}, nil, nil)
		answers := make(chan linkAnswer, 2)
		l.waits[7] = answers
		s := &session{client: &Client{config: Config{Namespace: "default"}}}
		for range 2 {
			if l.dispatchFrame(frame, func(op string, frame []byte) {
				if op != wire.OpMessage { // messages need an inbox, and OpLost a holder
					s.handlePush(l, op, frame)
				}
			}) != nil {
				break
			}
		}
		if l.left != nil {
			l.left.Stop()
		}
		if len(answers) > 1 {
			t.Error("answered twice")
		}
	})
}

func TestOnlyAPlainSuccessSkipsTheDecoder(t *testing.T) {
	for frame, want := range map[string]uint64{
		`{"op":"ok","rid":42,"epoch":7}`:     42,
		`{"op":"ok","rid":42}`:               0,
		`{"op":"ok","rid":null,"epoch":7}`:   0,
		`{"op":"ok","rid":-1,"epoch":7}`:     0,
		`{"op":"error","rid":42,"status":1}`: 0,
		`42,`:                                0,
	} {
		if rid, ok := successRID([]byte(frame)); rid != want || ok != (want > 0) {
			t.Errorf("%s: rid %d, %v", frame, rid, ok)
		}
	}
}
