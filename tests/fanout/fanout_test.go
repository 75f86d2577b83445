//go:build linux

// Package fanout_test measures what a message to a large room costs a cluster.
package fanout_test

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/gorilla/websocket"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/localcluster"
	"github.com/rollcall/rollcall/internal/tools/clustertest"
)

const members = 1000

// BenchmarkRoomMessage sends one message per second to a room whose members have a session each, and
// acknowledge by id. It reports the sum of three nodes. Their acks arrive at once, or spread over a
// time, as those of distant or busy clients do.
func BenchmarkRoomMessage(b *testing.B) {
	binary := os.Getenv("ROLLCALL_BINARY")
	if binary == "" {
		binary = clustertest.Build(b, "../..")
	}
	for _, spread := range []time.Duration{0, 200 * time.Millisecond} {
		b.Run(fmt.Sprint("spread=", spread), func(b *testing.B) { measure(b, binary, spread) })
	}
}

func measure(b *testing.B, binary string, spread time.Duration) {
	c := clustertest.New(b, localcluster.Config{Binary: binary, Size: 3})
	check(b, c.Start().WaitReady(b.Context()))
	responses := make(chan string, members)
	await := func() {
		for range members {
			select {
			case op := <-responses:
				if op != wire.OpOK {
					b.Fatal("a member's request failed: ", op)
				}
			case <-time.After(time.Minute):
				b.Fatal("a member got no response")
			}
		}
	}
	for i := range members {
		join(b, c.Nodes[i%3].HTTP, fmt.Sprint("person-", i), spread*time.Duration(i)/members, responses)
	}
	await()
	sender, err := clientsdk.New(clientsdk.Config{Endpoints: c.Endpoints()})
	check(b, err)
	defer sender.Close()
	send := func() {
		_, err := sender.SendToService(b.Context(), "lobby", clientsdk.Message{Body: strings.Repeat("x", 100)})
		check(b, err)
		await()
		time.Sleep(time.Second)
	}
	send() // opens the mailboxes
	cpu, written := usage(b, c)
	for b.Loop() {
		send()
	}
	cpuAfter, _ := usage(b, c)
	if !testing.Short() {
		time.Sleep(12 * time.Second) // for the postponed flush
	}
	_, writtenAfter := usage(b, c)
	b.ReportMetric(0, "ns/op")
	b.ReportMetric((cpuAfter-cpu)/float64(b.N), "CPU-ms/op")
	b.ReportMetric((writtenAfter-written)/1e6/float64(b.N), "MB-written/op")
}

// join starts a member that acknowledges each message after a delay, and passes on the op of each response.
func join(b *testing.B, addr, id string, delay time.Duration, responses chan<- string) {
	dialer := websocket.Dialer{Subprotocols: []string{wire.SessionJSON}}
	ws, response, err := dialer.Dial("ws://"+addr+wire.PathSession, nil)
	check(b, err)
	response.Body.Close()
	var reader sync.WaitGroup
	b.Cleanup(func() { ws.Close(); reader.Wait() })
	request := func(format string, args ...any) {
		_ = ws.WriteMessage(websocket.TextMessage, fmt.Appendf(nil, format, args...)) // shows as a missing response
	}
	request(`{"op":"join","rid":1,"id":%q,"owner":%[1]q,"ttl_ms":600000,"leave_on_close_ms":3000,"rooms":[{"service":"lobby","suffix":".1"}]}`, id)
	reader.Go(func() {
		for frame := new(wire.PushedMessage); ws.ReadJSON(frame) == nil; {
			if frame.Op != wire.OpMessage {
				responses <- frame.Op
				continue
			}
			time.Sleep(delay)
			request(`{"op":"ack","rid":2,"id":%q,"ids":[%q]}`, id, frame.Message.ID)
		}
	})
}

// usage returns the CPU time of all nodes in milliseconds, and the bytes that they have written to disk.
func usage(b *testing.B, c *clustertest.Cluster) (cpu, written float64) {
	for _, n := range c.Nodes {
		field := func(file, after string, i int) float64 {
			text, err := os.ReadFile(fmt.Sprintf("/proc/%d/%s", n.PID(), file))
			check(b, err)
			_, rest, _ := strings.Cut(string(text), after)
			v, err := strconv.ParseFloat(strings.Fields(rest)[i], 64)
			check(b, err)
			return v
		}
		cpu += 10 * (field("stat", ")", 11) + field("stat", ")", 12)) // utime and stime, in ticks of 10 ms
		written += field("io", "write_bytes:", 0)
	}
	return cpu, written
}

func check(b *testing.B, err error) {
	b.Helper()
	if err != nil {
		b.Fatal(err)
	}
}
