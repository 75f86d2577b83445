package testbed

import (
	"crypto/sha256"
	"testing"

	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/policy"
)

func NewKeyBench(t testing.TB) *Bench {
	b := NewBench(t)
	b.Entry(&registry.SetRules{Level: core.TicketRules})
	return b
}

func AddKey(ns, id string) *registry.AddTicketKey {
	return &registry.AddTicketKey{Key: policy.TicketKey{ID: id, NS: ns, Algorithm: "EdDSA", Public: "der"}}
}

const DayMS = 24 * 60 * 60 * 1000

func NewTokenBench(t testing.TB) *Bench {
	b := NewBench(t)
	b.Entry(&registry.SetRules{Level: core.TokenRules})
	return b
}

func CreateToken(id, role string) *registry.CreateToken {
	return &registry.CreateToken{Token: policy.Token{ID: id, Role: role, Hash: sha256.Sum256([]byte(id))}}
}

func RevokeFirst(secrets ...byte) *registry.RevokeToken {
	c := &registry.RevokeToken{ID: "first"}
	for _, s := range secrets {
		c.FirstTokens = append(c.FirstTokens, [32]byte{s})
	}
	return c
}

// WantCode applies commands as one entry. Each must have that code.
func (b *Bench) WantCode(want core.Code, commands ...registry.Command) {
	b.T.Helper()
	for i, r := range b.Entry(commands...).Results {
		if r.Code != want {
			b.T.Fatalf("%+v has code %d, want %d", commands[i], r.Code, want)
		}
	}
}

func (b *Bench) PassDays(days int) {
	for range int64(days) * DayMS / AdvanceMax {
		b.At.Index++
		b.Wall += AdvanceMax
		b.R.Apply(b.At, &registry.Entry{Wall: b.Wall, Advance: AdvanceMax}, b.Mono)
	}
}
