package main

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"github.com/rollcall/rollcall/internal/loadgen/driver"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

// etcd is a cluster of three nodes that run the first etcd in PATH.
type etcd struct{ group }

func startEtcd(ctx context.Context, b *bench) (server, error) {
	e := &etcd{}
	var members []string
	for n := range 3 {
		e.hosts = append(e.hosts, b.place.port(2*n))
		members = append(members, fmt.Sprintf("e%d=http://%s", n, b.place.port(2*n+1)))
	}
	for n := range 3 { // with etcd's default settings
		name, client, peer := fmt.Sprintf("e%d", n), "http://"+e.hosts[n], "http://"+b.place.port(2*n+1)
		err := e.start(b.place.dir, name, "etcd", "--name", name, "--data-dir", filepath.Join(b.place.dir, name), "--logger", "zap", "--log-level", "error",
			"--listen-client-urls", client, "--advertise-client-urls", client,
			"--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer,
			"--initial-cluster", strings.Join(members, ","), "--initial-cluster-state", "new")
		if err != nil {
			return e, err
		}
	}
	return e, waitReady(ctx, e, e.checkReady)
}

// checkReady fails unless every node answers a read that a majority confirms.
func (e *etcd) checkReady(ctx context.Context) error {
	for n := range e.hosts {
		c, err := e.dial(ctx, n)
		if err != nil {
			return err
		}
		_, err = c.Get(ctx, "ready")
		c.Close()
		if err != nil {
			return err
		}
	}
	return nil
}

// dial makes a client with one connection to one node.
func (e *etcd) dial(ctx context.Context, node int) (*clientv3.Client, error) {
	return clientv3.New(clientv3.Config{
		Endpoints: []string{"http://" + e.hosts[node]}, Context: ctx, DialTimeout: 5 * time.Second, Logger: zap.NewNop(),
	})
}

func (e *etcd) findLeader(ctx context.Context) (int, error) {
	for n, host := range e.hosts {
		c, err := e.dial(ctx, n)
		if err != nil {
			return 0, err
		}
		status, err := c.Status(ctx, host)
		c.Close()
		if err != nil {
			return 0, err
		}
		if status.Leader == status.Header.MemberId {
			return n, nil
		}
	}
	return 0, fmt.Errorf("%w: etcd has no leader", errAnswer)
}

func (e *etcd) openWriter(ctx context.Context, node int) (writer, error) {
	c, err := e.dial(ctx, node)
	if err != nil {
		return nil, err
	}
	return &etcdWriter{c}, nil
}

// etcdWriter writes over one gRPC connection.
type etcdWriter struct{ client *clientv3.Client }

func (w *etcdWriter) Close() { w.client.Close() }

// grant makes a lease, and a key that ends with it. Each of the two is an entry in
// etcd's log.
func (w *etcdWriter) grant(ctx context.Context, id string, ttl time.Duration) (lease, error) {
	granted, err := w.client.Grant(ctx, int64(ttl/time.Second))
	if err != nil {
		return lease{}, err
	}
	class, _, _ := strings.Cut(id, "-")
	_, err = w.client.Put(ctx, id, leaseValue(class), clientv3.WithLease(granted.ID))
	return lease{id, int64(granted.ID)}, err
}

func (w *etcdWriter) end(ctx context.Context, l lease) error {
	_, err := w.client.Revoke(ctx, clientv3.LeaseID(l.number))
	return err
}

// renewOnce sends all renewals over one stream to the leader.
func (e *etcd) renewOnce(ctx context.Context, leases []lease, _ time.Duration) ([]time.Time, error) {
	leader, err := e.findLeader(ctx)
	if err != nil {
		return nil, err
	}
	stream, err := e.openKeepAlive(ctx, leader, leases)
	if err != nil {
		return nil, err
	}
	defer stream.Close()
	return renewPipelined(ctx, stream, len(leases))
}

func (e *etcd) openLister(ctx context.Context, node int, class string, how consistency, want int) (driver.Client, error) {
	c, err := e.dial(ctx, node)
	if err != nil {
		return nil, err
	}
	options := []clientv3.OpOption{clientv3.WithPrefix()}
	if how == local {
		options = append(options, clientv3.WithSerializable())
	}
	return client{func(ctx context.Context) error {
		got, err := c.Get(ctx, class+"-", options...)
		if err != nil {
			return err
		}
		return checkCount(len(got.Kvs), want)
	}, func() { c.Close() }}, nil
}

// watch reads the stream itself. The watcher of etcd's client would need more
// goroutines for each connection.
func (e *etcd) watch(ctx context.Context, node int, class string, ready func(), seen func(change)) error {
	c, err := e.dial(ctx, node)
	if err != nil {
		return err
	}
	defer c.Close()
	stream, err := pb.NewWatchClient(c.ActiveConnection()).Watch(ctx)
	if err != nil {
		return err
	}
	from, end := class+"-", clientv3.GetPrefixRangeEnd(class+"-")
	ask := &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{
		CreateRequest: &pb.WatchCreateRequest{Key: []byte(from), RangeEnd: []byte(end)},
	}}
	if err := stream.Send(ask); err != nil {
		return err
	}
	return readWatchEvents(stream, ready, seen)
}

// openKeepAliveOnce renews leases in turn with the only call of etcd's client that renews on demand.
func (e *etcd) openKeepAliveOnce(ctx context.Context, node int, leases []lease) (driver.Client, error) {
	c, err := e.dial(ctx, node)
	if err != nil {
		return nil, err
	}
	next := inTurn(leases)
	return client{func(ctx context.Context) error {
		_, err := c.KeepAliveOnce(ctx, clientv3.LeaseID(next().number))
		return err
	}, func() { c.Close() }}, nil
}

// keepAliveStream renews leases in turn over one stream of one connection.
type keepAliveStream struct {
	client *clientv3.Client
	stream pb.Lease_LeaseKeepAliveClient
	next   func() lease
}

func (e *etcd) openKeepAlive(ctx context.Context, node int, leases []lease) (driver.Pipeline, error) {
	c, err := e.dial(ctx, node)
	if err != nil {
		return nil, err
	}
	stream, err := pb.NewLeaseClient(c.ActiveConnection()).LeaseKeepAlive(ctx)
	if err != nil {
		c.Close()
		return nil, err
	}
	return &keepAliveStream{client: c, stream: stream, next: inTurn(leases)}, nil
}

func (s *keepAliveStream) Send() error {
	return s.stream.Send(&pb.LeaseKeepAliveRequest{ID: s.next().number})
}

// Flush does nothing, because gRPC writes by itself.
func (s *keepAliveStream) Flush() error { return nil }

// Receive fails if the answer has no TTL. That is etcd's answer for a lease that it does
// not know.
func (s *keepAliveStream) Receive() error {
	answer, err := s.stream.Recv()
	if err != nil {
		return err
	}
	if answer.TTL <= 0 {
		return fmt.Errorf("%w: lease %d is not known", errAnswer, answer.ID)
	}
	return nil
}

func (s *keepAliveStream) Close() { s.client.Close() }

func readWatchEvents(stream pb.Watch_WatchClient, ready func(), seen func(change)) error {
	for {
		answer, err := stream.Recv()
		switch {
		case err != nil:
			return fmt.Errorf("read a watch: %w", err)
		case answer.Canceled:
			return fmt.Errorf("%w: the watch was cancelled: %s", errAnswer, answer.CancelReason)
		case answer.Created:
			ready()
		}
		for _, event := range answer.Events {
			seen(change{id: string(event.Kv.Key), gone: event.Type == mvccpb.Event_DELETE})
		}
	}
}
