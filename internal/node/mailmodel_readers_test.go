package node

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/clientsdk/admin"
)

// mailReader is a program or a device, with its sender and its faults.
type mailReader struct {
	world    *mailWorld
	id       string
	isDevice bool // it gets messages that are sent to its owner
	session  bool
	network  int // of its hosts

	ledger    mailLedger
	process   *mailProcess // the current one
	processes sync.WaitGroup
}

// mailProcess is one start of a reader. Each has a host of its own, so that a crashed one stays cut off.
type mailProcess struct {
	number  int
	host    string
	cancel  context.CancelFunc
	ended   chan struct{}
	crashed atomic.Bool
}

// sendUntil sends bursts of messages, so that the reader fetches ahead.
func (r *mailReader) sendUntil(end time.Time, random *rand.Rand) {
	for time.Now().Before(end) {
		for range 1 + random.IntN(12) {
			r.send(randomTask(random))
		}
		sleep(upTo(random, 15*time.Second))
	}
}

func randomTask(random *rand.Rand) mailTask {
	task := mailTask{takes: upTo(random, 300*time.Millisecond)}
	switch n := random.IntN(100); {
	case n < 15:
		task.failures = 1 + random.IntN(3)
	case n < 16:
		task.failures = 6 // more than a person's message gets
	case n < 19:
		task.givesUp = true
	case n < 21:
		task.isGarbled = true
	case n < 22:
		task.failures = 1000
		task.ttl = 20*time.Second + upTo(random, time.Minute)
	case n < 30:
		task.ttl = 5*time.Second + upTo(random, time.Minute)
	}
	return task
}

// send returns when the cluster has the message.
func (r *mailReader) send(task mailTask) {
	number := r.ledger.add(task)
	m := clientsdk.Message{ID: mailID(number), Body: number, TTL: task.ttl}
	if task.isGarbled {
		m.Body = "no number"
	}

	t, sdk := r.world.t, r.world.sdk
	for began := time.Now(); ; sleep(time.Second) {
		var err error
		if r.isDevice {
			_, err = sdk.SendToOwner(t.Context(), r.id, m)
		} else {
			_, err = sdk.Send(t.Context(), r.id, m)
		}

		if err == nil {
			return
		}
		if time.Since(began) > mailSettleTime {
			t.Errorf("%s: send message %d: %v", r.id, number, err)
			return
		}
	}
}

// disturbUntil causes the faults of the reader.
func (r *mailReader) disturbUntil(end time.Time, random *rand.Rand) {
	for time.Now().Before(end) {
		sleep(upTo(random, 20*time.Second))
		r.awaitWork(upTo(random, 10*time.Second))

		pause := upTo(random, 20*time.Second) // the lease expires after 10 s
		switch random.IntN(6) {
		case 0, 1:
			r.crash()
			sleep(pause)
			r.start()
		case 2:
			r.process.cancel()
			<-r.process.ended
			r.start()
		case 3:
			r.eachLink(r.world.peers.Reset)
		case 4:
			r.eachLink(r.world.peers.Cut)
			sleep(pause)
			r.eachLink(r.world.peers.Heal)
		case 5:
			r.ledger.failUntil(time.Now().Add(pause))
		}
	}
}

// awaitWork waits for a call of the handler, because a fault tests little while the reader is idle.
func (r *mailReader) awaitWork(limit time.Duration) {
	calls := r.ledger.countCalls()
	for end := time.Now().Add(limit); time.Now().Before(end) && r.ledger.countCalls() < calls+2; {
		sleep(50 * time.Millisecond)
	}
}

func (r *mailReader) eachLink(change func(a, b string)) {
	for _, node := range mailNodeHosts {
		change(r.process.host, node)
	}
}

func (r *mailReader) start() {
	ctx, cancel := context.WithCancel(r.world.t.Context())
	p := &mailProcess{number: 1, cancel: cancel, ended: make(chan struct{})}
	if r.process != nil {
		p.number = r.process.number + 1
	}
	p.host = fmt.Sprintf("10.%d.0.%d", r.network, p.number)
	r.process = p

	r.processes.Go(func() {
		defer close(p.ended)
		if err := r.read(ctx, p); ctx.Err() == nil {
			r.world.t.Errorf("%s: process %d has ended by itself: %v", r.id, p.number, err)
		}
	})
}

// crash ends the process so that no node hears from it again.
func (r *mailReader) crash() {
	r.process.crashed.Store(true)
	r.eachLink(r.world.peers.Cut)
	r.eachLink(r.world.peers.Reset)
	r.process.cancel()
}

func (r *mailReader) stop() {
	r.crash()
	r.processes.Wait()
}

// read is the program of a process.
func (r *mailReader) read(ctx context.Context, p *mailProcess) error {
	sdk := r.world.dialFrom(p.host, r.session)
	defer sdk.Close()

	registration := clientsdk.Registration{ID: r.id, Reclaim: true}
	if r.isDevice {
		registration.Owner = r.id
	}
	lease := sdk.Start(ctx, registration)
	defer func() {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		defer cancel()
		_, _ = lease.Leave(ctx) // otherwise the lease expires
	}()

	return sdk.Inbox(ctx, lease, clientsdk.InboxConfig{}, func(ctx context.Context, m clientsdk.Received) error {
		if p.crashed.Load() {
			return errors.New("the process has crashed")
		}
		return r.handle(ctx, p, &m)
	})
}

func (r *mailReader) handle(ctx context.Context, p *mailProcess, m *clientsdk.Received) error {
	call, err := r.ledger.call(p.number, m)
	if err != nil {
		r.world.t.Errorf("%s: %v", r.id, err)
	}
	if call.isReplay {
		r.checkUnsettled(ctx, m)
	}

	sleep(call.takes)
	if err := m.Decode(new(int)); call.result == nil && err != nil {
		return err
	}
	return call.result
}

// checkUnsettled fails the test if the cluster has the ack of a message that runs again, or has it as a
// dead letter. A message with a chosen TTL may have died since the reader got it.
func (r *mailReader) checkUnsettled(ctx context.Context, m *clientsdk.Received) {
	status, err := admin.New(r.world.sdk).MessageState(ctx, r.id, m.ID, clientsdk.Linearizable)
	if err == nil && (status.State == "acked" || status.State == "dead" && !r.ledger.mayHaveExpired(m)) {
		r.world.t.Errorf("%s: message %s runs again: got the state %s, want pending", r.id, m.ID, status.State)
	}
}
