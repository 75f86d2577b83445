package loadgen

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"strings"
	"testing"
	"time"
)

// clientFrame returns a frame that is masked with the key.
func clientFrame(opcode byte, key [4]byte, payload string) string {
	s := socket{key: key}
	s.writeFrame(opcode, []byte(payload))
	return string(s.out)
}

// serverFrame returns an unmasked frame, as nodes send it.
func serverFrame(opcode byte, payload string) string {
	frame := clientFrame(opcode, [4]byte{}, payload)
	head := []byte(frame[:len(frame)-len(payload)-4])
	head[1] &^= maskBit
	return string(head) + payload
}

func unfinished(frame string) string { return string([]byte{frame[0] &^ finalBit}) + frame[1:] }

func socketOf(input string) *socket {
	return &socket{in: bufio.NewReaderSize(strings.NewReader(input), 64)}
}

func TestFramesAreRead(t *testing.T) {
	long, huge := strings.Repeat("x", 300), strings.Repeat("y", 1<<16)
	start, end := unfinished(serverFrame(frameText, "ab")), serverFrame(frameContinued, "c")
	ping, pong := serverFrame(framePing, "?"), clientFrame(framePong, [4]byte{}, "?")
	for name, test := range map[string]struct {
		wire          string
		opcode        byte
		payload, sent string
	}{
		"short":       {"\x81\x03abc", frameText, "abc", ""},
		"empty":       {serverFrame(frameBinary, ""), frameBinary, "", ""},
		"of 16 bits":  {serverFrame(frameText, long), frameText, long, ""},
		"of 64 bits":  {serverFrame(frameText, huge), frameText, huge, ""},
		"in parts":    {start + unfinished(serverFrame(frameContinued, "")) + end, frameText, "abc", ""},
		"ping within": {start + ping + end, frameText, "abc", pong},
		"ping before": {ping + start + end, frameText, "abc", pong},
		"pong within": {start + serverFrame(framePong, "!") + end, frameText, "abc", ""},
	} {
		t.Run(name, func(t *testing.T) {
			s := socketOf(test.wire + serverFrame(frameText, "next"))
			opcode, payload, err := s.readMessage()
			if err != nil || opcode != test.opcode || string(payload) != test.payload || string(s.out) != test.sent {
				t.Fatalf("got %#x %q, %v; sent %q", opcode, payload, err, s.out)
			}
			if _, payload, err := s.readMessage(); err != nil || string(payload) != "next" {
				t.Fatalf("the next frame: %q, %v", payload, err)
			}
		})
	}
}

func TestMalformedFramesAreRefused(t *testing.T) {
	start := unfinished(serverFrame(frameText, "a"))
	for name, test := range map[string]struct {
		wire string
		want error
	}{
		"nothing":             {"", io.EOF},
		"cut off":             {serverFrame(frameText, "abc")[:4], io.ErrUnexpectedEOF},
		"length cut off":      {"\x81\x7e\x01", io.EOF},
		"masked":              {clientFrame(frameText, [4]byte{1}, "abc"), errFrame},
		"reserved bits":       {"\xc1\x00", errFrame},
		"reserved opcode":     {"\x83\x00", errFrame},
		"nothing to continue": {serverFrame(frameContinued, "abc"), errFrame},
		"message in message":  {start + serverFrame(frameText, "b"), errFrame},
		"ping in parts":       {unfinished(serverFrame(framePing, "a")), errFrame},
		"too long":            {"\x81\x7f\xff\xff\xff\xff\xff\xff\xff\xff", errFrameLong},
		"parts too long":      {start + "\x80\x7f\x00\x00\x00\x00\x00\x80\x00\x00", errFrameLong},
		"missing part":        {start, io.EOF},
		"closed":              {start + serverFrame(frameClose, ""), errClosed},
	} {
		if _, _, err := socketOf(test.wire).readMessage(); !errors.Is(err, test.want) {
			t.Errorf("%s: got %v, want %v", name, err, test.want)
		}
	}
}

func TestMaskCoversEveryByte(t *testing.T) {
	key := [4]byte{1, 2, 3, 4}
	for n := range 40 {
		for i, b := range []byte(clientFrame(frameText, key, strings.Repeat("\xaa", n))[6:]) {
			if b != 0xaa^key[i%4] {
				t.Fatalf("byte %d of %d is %#x", i, n, b)
			}
		}
	}
}

func TestSessionHeartbeatAllocatesNothing(t *testing.T) {
	for c, response := range map[*codec]string{jsonCodec: `{"op":"ok","rid":1}`, cborCodec: "\xa3\x62op\x62ok\x63rid\x01\x62id\x61x"} {
		leases := newCohort(newTarget("http://127.0.0.1:1"), leaseTemplate{}, 0, 1) // never dialed
		leases.leases[0].epoch = 1
		p := leases.newPool(t.Context(), leases.leases, 1)
		s := newSession(p.workers[0], c, 1, false)
		s.socket = socketOf(strings.Repeat(serverFrame(c.opcode, response), 101))
		allocs := testing.AllocsPerRun(100, func() {
			s.socket.out = s.socket.out[:0]
			s.writeFrame(time.Now())
			if err := s.readFrame(); err != nil {
				t.Fatal(err)
			}
		})
		if p.close(); allocs != 0 {
			t.Errorf("%s: %v allocations per heartbeat", c.protocol, allocs)
		}
	}
}

func FuzzFrames(f *testing.F) {
	f.Add([]byte(serverFrame(frameText, "abc")))
	f.Add([]byte(unfinished(serverFrame(frameText, "ab")) + serverFrame(framePing, "?") + serverFrame(frameContinued, "c")))
	f.Fuzz(func(t *testing.T, in []byte) {
		s := socket{in: bufio.NewReaderSize(bytes.NewReader(in), 64)}
		for {
			opcode, payload, err := s.readMessage()
			if err != nil {
				return
			}
			if opcode != frameText && opcode != frameBinary || len(payload) > len(in) {
				t.Fatalf("opcode %#x, payload of %d bytes", opcode, len(payload))
			}
		}
	})
}
