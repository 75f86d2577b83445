package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

var natsPeer = &peer{"nats", startNATS}

// meansJetStream follows from the source of nats-server 2.15. With sync_interval always,
// each replica syncs the stream's Raft log before it confirms an entry (createRaftGroup,
// storeToWAL). The stream's own files are synced later, before that log is compacted
// (SyncOnFlush).
const meansJetStream = "in the synced Raft logs of a majority"

const (
	natsStream   = "mail"
	natsSubjects = "mail." // followed by the mailbox

	natsConfig = `server_name: n%d
listen: %q
jetstream { store_dir: %q, sync_interval: always }
cluster { name: peers, listen: %q, routes: ["nats://%s", "nats://%s"] }
`
)

// natsCluster is three nodes of NATS with one stream of JetStream, which every node stores.
type natsCluster struct{ group }

func startNATS(ctx context.Context, b *bench) (server, error) {
	n, dir := &natsCluster{}, b.place.dir
	route := func(i int) string { return b.place.port(clusterSize + i%clusterSize) }
	for i := range clusterSize {
		name := fmt.Sprintf("nats%d", i)
		store := filepath.Join(dir, name)
		n.hosts = append(n.hosts, b.place.port(i))
		config := fmt.Appendf(nil, natsConfig, i, n.hosts[i], store, route(i), route(i+1), route(i+2))
		if err := os.WriteFile(store+".conf", config, 0o600); err != nil {
			return n, err
		}
		if err := n.start(dir, name, "nats-server", "--config", store+".conf"); err != nil {
			return n, err
		}
	}
	return n, waitReady(ctx, n, n.createStream)
}

// connect opens a connection that stays with its node. The caller closes js.Conn().
func (n *natsCluster) connect(node int) (js jetstream.JetStream, err error) {
	conn, err := nats.Connect(n.hosts[node], nats.NoReconnect())
	if err != nil {
		return nil, err
	}
	if js, err = jetstream.New(conn); err != nil {
		conn.Close()
	}
	return js, err
}

// createStream creates the stream unless it exists, and fails until all replicas are current.
func (n *natsCluster) createStream(ctx context.Context) error {
	js, err := n.connect(0)
	if err != nil {
		return err
	}
	defer js.Conn().Close()
	stream, err := js.CreateStream(ctx, jetstream.StreamConfig{
		Name: natsStream, Subjects: []string{natsSubjects + "*"}, Storage: jetstream.FileStorage, Replicas: len(n.hosts),
	})
	if err != nil {
		return err
	}
	info, err := stream.Info(ctx)
	if err != nil {
		return err
	}
	c := info.Cluster
	if c == nil || len(c.Replicas) != 2 || !c.Replicas[0].Current || !c.Replicas[1].Current {
		return fmt.Errorf("%w: the stream does not have two current followers", errAnswer)
	}
	return nil
}

func (n *natsCluster) openSender(_ context.Context, node int) (sender, error) {
	js, err := n.connect(node)
	if err != nil {
		return sender{}, err
	}
	return sender{func(ctx context.Context, mailbox, id string) error {
		_, err := js.Publish(ctx, natsSubjects+mailbox, messageBody, jetstream.WithMsgID(id))
		return err
	}, js.Conn().Close}, nil
}

func (n *natsCluster) countMessages(ctx context.Context, mailbox string) (int, error) {
	js, err := n.connect(0)
	if err != nil {
		return 0, err
	}
	defer js.Conn().Close()
	stream, err := js.Stream(ctx, natsStream)
	if err != nil {
		return 0, err
	}
	info, err := stream.Info(ctx, jetstream.WithSubjectFilter(natsSubjects+mailbox))
	if err != nil {
		return 0, err
	}
	return int(info.State.Subjects[natsSubjects+mailbox]), nil
}
