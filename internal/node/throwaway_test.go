package node

import (
	"context"
	"testing"

	"github.com/rollcall/rollcall/internal/node/config"
	"github.com/rollcall/rollcall/raftstore"
)

func TestAThrowawayNodeIgnoresTheElectionTimeoutAndAFullDisk(t *testing.T) {
	const anyPort, multiplier = "127.0.0.1:0", 50
	n, err := open(config.Config{
		NodeID: "n1", DataDir: t.TempDir(), HTTPAddr: anyPort, RaftAddr: anyPort, GossipAddr: anyPort,
		Throwaway: true, TimeoutMultiplier: multiplier,
	}, options{freeSpace: func() (free, size uint64, err error) { return 0, 1 << 30, nil }})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), raftstore.ElectionTimeout(multiplier)*9/10)
	ended := make(chan error, 1)
	go func() { ended <- n.Run(ctx) }()
	if err := n.Ready(ctx); err != nil {
		t.Error(err)
	}
	if n.store.FreeSpaceLow() {
		t.Error("the disk counts as nearly full")
	}
	cancel()
	if err := <-ended; err != nil {
		t.Error(err)
	}
}
