package link

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/lib/disk"
	"github.com/rollcall/rollcall/internal/lib/textfile"
	"github.com/rollcall/rollcall/internal/sdk/holding"
	"github.com/rollcall/rollcall/internal/sdk/private"
	"github.com/rollcall/rollcall/internal/sdk/transport"
)

const (
	seedFile   = "lease"
	leaveLimit = 3 * time.Second
)

// ErrRestart, as the cause with which the context of Run ends, keeps the lease for the next process.
var ErrRestart = errors.New("the agent restarts")

var errNameTaken = errors.New("another agent has this name")

// machine holds the lease of the machine.
//
// An epoch is registered with an Idempotency-Key that derives from a seed in Dir and from the
// identity of the machine. So a restarted agent gets the same epoch, and a clone does not. Clones
// that share even that identity are told apart by replica.seq: the one that started last stays.
type machine struct {
	config Config
	log    *logger
	cuts   *cuts
	id     string
	health func(renewalFailed bool) error
	seed   string // of the current or next epoch; only hold uses it
	epoch  uint64 // the last one that this process has held; only hold uses it
	origin string // the address in the key, which outlasts a change of the address

	meta   *meta
	copied <-chan struct{} // is closed when meta has the refusals

	lease atomic.Pointer[clientsdk.Lease] // the last one that was held
}

func newMachine(config Config, log *logger, cuts *cuts, copier *copier) *machine {
	m := &machine{config: config, log: log, cuts: cuts, id: catalog.MachineID(config.Node), health: copier.checkWithdrawals, origin: config.Address, meta: copier.meta, copied: copier.copied}
	if config.Dir != "" {
		seed, _ := textfile.Read(filepath.Join(config.Dir, seedFile), 1<<10) // without it, the old lease has to expire
		lines := strings.Split(string(seed), "\n")
		if m.seed = lines[0]; len(lines) == 3 && lines[2] == config.Address {
			m.origin = lines[1]
		}
	}
	return m
}

// hold gets one epoch of the lease and runs work until that returns, which it must when its context
// ends. It returns why the epoch is over.
func (m *machine) hold(ctx context.Context, work func(ctx context.Context, epoch uint64) error) error {
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)
	lease, err := m.acquire(ctx)
	if err != nil {
		return err
	}
	var running sync.WaitGroup
	running.Go(func() {
		<-lease.Done()
		end(lease.Err())
	})
	running.Go(func() {
		if await(ctx, m.copied) {
			m.showMeta(ctx, lease)
		}
	})
	running.Go(func() { m.cuts.watchLease(ctx, lease) })
	m.lease.Store(lease)
	if epoch := lease.Epoch(); epoch != 0 {
		m.epoch = epoch
		m.log.Info("the agent holds the lease of its machine", "id", m.id, "epoch", epoch)
		err = work(ctx, epoch)
	} else {
		err = errNoLease
	}
	end(err)
	running.Wait()
	if errors.Is(err, errNameTaken) { // the epoch goes on with the other agent
		m.newSeed()
		return err
	}
	m.leave(ctx, lease)
	return err
}

func (m *machine) leave(ctx context.Context, lease *clientsdk.Lease) {
	if errors.Is(context.Cause(ctx), ErrRestart) {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), leaveLimit)
	defer cancel()
	if _, err := lease.Leave(ctx); err != nil {
		m.log.warn("the agent cannot release its lease, which expires after its TTL", "", err)
	}
}

// acquire returns the lease once it is held. It is renewed until ctx ends.
func (m *machine) acquire(ctx context.Context) (*clientsdk.Lease, error) {
	if m.seed == "" {
		m.newSeed()
	}
	for fresh := false; ; {
		lease, err := m.register(ctx)
		switch {
		case err == nil && !fresh && lease.TTL() != m.config.TTL.Truncate(time.Millisecond): // an epoch keeps its TTL
			m.leave(ctx, lease)
			m.newSeed()
			fresh = true
		case err == nil:
			return lease, nil
		case ctx.Err() != nil:
			m.leave(ctx, lease)
		case errors.Is(err, wire.CodeIDTaken):
			err = m.awaitVacancy(ctx)
		case errors.As(err, new(*clientsdk.LostError)) && !fresh:
			m.newSeed()
			fresh, err = true, nil
		}
		if err != nil {
			return nil, err
		}
	}
}

// register starts a lease, and waits for its grant. It returns the lease also with an error. When ctx
// ends, the renewals stop without a release, because another agent may continue the epoch.
func (m *machine) register(ctx context.Context) (*clientsdk.Lease, error) {
	granted := make(chan struct{})
	noteGrant := sync.OnceFunc(func() { close(granted) })
	reg := clientsdk.Registration{
		ID: m.id, Service: catalog.AgentService, TTL: m.config.TTL, Exclusive: true, Health: m.checkHealth, Meta: m.meta.get(),
		OnState: func(s clientsdk.Status) {
			if s.State == clientsdk.Connected {
				noteGrant()
			}
		},
	}
	private.Set(&reg, holding.Options{
		Key:       m.key(),
		Continues: m.epoch,
		NoHost:    true, // the meta has it if it differs from the name
	})

	lease := m.config.Client.Start(context.WithoutCancel(ctx), reg)
	detach := context.AfterFunc(ctx, func() { private.Of(lease).Stop(context.Cause(ctx)) })
	context.AfterFunc(lease.Context(), func() { detach() })

	report := time.NewTicker(5 * time.Second)
	defer report.Stop()
	for {
		select {
		case <-granted:
			return lease, nil
		case <-lease.Done():
			return lease, lease.Err()
		case <-report.C:
			m.log.warn("the agent cannot register its machine; retrying", "", private.Of(lease).LastError())
		}
	}
}

// awaitVacancy watches the lease of another process. It returns nil when that has ended, and
// errNameTaken if it is renewed twice: the last heartbeat of a dead process may arrive late.
func (m *machine) awaitVacancy(ctx context.Context) error {
	const waiting = "another or an earlier agent has the name; waiting to see whether its lease expires"
	m.log.Info(waiting, "id", m.id)
	m.log.noteObstacle(waiting, nil)

	var last *wire.Lease
	renewals := 0
	for backoff.Sleep(ctx, min(m.config.TTL/10, 250*time.Millisecond)) {
		other, err := m.config.Client.Lease(ctx, m.id, clientsdk.Linearizable)
		switch {
		case transport.IsNotFound(err), hasEnded(err):
			return nil
		case err != nil:
			return err
		case other.Certificate != nil:
			return nil
		case other.Service != catalog.AgentService:
			return fmt.Errorf("%w (the lease %s belongs to another program)", errNameTaken, m.id)
		case other.HeldReason != "": // overdue, and protection may keep it for long
			_, err := m.config.Client.Release(ctx, m.id, other.Epoch)
			return err
		case last != nil && other.Seq > last.Seq:
			if renewals++; renewals == 2 {
				return fmt.Errorf("%w (at %q)", errNameTaken, other.Meta[metaAddress])
			}
		}
		last = other
	}
	return context.Cause(ctx)
}

func (m *machine) checkHealth(context.Context) error {
	lease := m.lease.Load()
	return m.health(lease != nil && private.Of(lease).IsReconnecting())
}

func (m *machine) isHeld() bool {
	lease := m.lease.Load()
	return lease != nil && lease.Valid()
}

// key returns the Idempotency-Key.
func (m *machine) key() string {
	dir, _ := filepath.Abs(m.config.Dir)
	return fmt.Sprintf("%x", sha256.Sum256(fmt.Appendf(nil, "%q %q %q %q", m.seed, dir, m.config.Boot, m.origin)))
}

func (m *machine) newSeed() {
	m.seed = rand.Text()
	m.saveSeed()
}

// saveSeed also notes the current address, at which a restarted agent may use the same key.
func (m *machine) saveSeed() {
	if m.config.Dir == "" {
		return
	}
	err := disk.WriteFile(filepath.Join(m.config.Dir, seedFile), func(f *os.File) error {
		_, err := f.WriteString(m.seed + "\n" + m.origin + "\n" + m.meta.get()[metaAddress])
		return err
	}, nil)
	if err != nil {
		m.log.warn("the agent cannot store its lease, and has to wait for its expiry after a crash", "", err)
	}
}
