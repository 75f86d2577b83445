package rollcalltest_test

import (
	"errors"
	"testing"

	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/clientsdk/rollcalltest"
	"github.com/rollcall/rollcall/internal/sdk/holding"
	"github.com/rollcall/rollcall/internal/sdk/private"
)

func TestKeyStandsForOneEpoch(t *testing.T) {
	s := rollcalltest.New(t)
	reg := clientsdk.Registration{ID: "a", Exclusive: true}
	private.Set(&reg, holding.Options{Key: "stored"})
	crashing := s.Client()
	first, err := crashing.Register(t.Context(), reg)
	if err != nil {
		t.Fatal(err)
	}
	crashing.Close()
	second, err := s.Client().Register(t.Context(), reg)
	if err != nil {
		t.Fatal(err)
	}
	if second.Epoch() != first.Epoch() {
		t.Errorf("epoch %d, was %d", second.Epoch(), first.Epoch())
	}
	s.Expire("a")
	if _, err := s.Client().Register(t.Context(), reg); !errors.Is(err, clientsdk.ErrExpired) {
		t.Errorf("after the expiry: %v", err)
	}
}
