package pulse

import (
	"encoding/binary"
	"errors"
)

// Message is a pulse. It tells followers that the leader is there, and how far the log is committed.
type Message struct {
	N              uint64 // counts the leader's pulses
	Term           uint64
	Committed      uint64 // 0 from a leader that does not serve yet: it may lack what was acknowledged before
	CheckIndex     uint64 // index of the Check at which MajorityDigest was taken; 0: none yet
	MajorityDigest uint64
	SpaceLow       uint64 // 1: too few voters have free space, so commands that make the state grow are refused
}

// pulseAck is a follower's response to a pulse.
type pulseAck struct {
	N, Term, Applied, CheckIndex, Digest uint64
}

var errPulse = errors.New("pulse of wrong length")

func packWords(words ...uint64) []byte {
	b := make([]byte, 0, 8*len(words))
	for _, w := range words {
		b = binary.BigEndian.AppendUint64(b, w)
	}
	return b
}

func unpackWords(b []byte, words ...*uint64) error {
	if len(b) != 8*len(words) {
		return errPulse
	}
	for i, w := range words {
		*w = binary.BigEndian.Uint64(b[8*i:])
	}
	return nil
}

// Pack returns the payload of a pulse.
func (p Message) Pack() []byte {
	return packWords(p.N, p.Term, p.Committed, p.CheckIndex, p.MajorityDigest, p.SpaceLow)
}

func (p *Message) unpack(b []byte) error {
	return unpackWords(b, &p.N, &p.Term, &p.Committed, &p.CheckIndex, &p.MajorityDigest, &p.SpaceLow)
}

func (a pulseAck) pack() []byte {
	return packWords(a.N, a.Term, a.Applied, a.CheckIndex, a.Digest)
}

func (a *pulseAck) unpack(b []byte) error {
	return unpackWords(b, &a.N, &a.Term, &a.Applied, &a.CheckIndex, &a.Digest)
}
