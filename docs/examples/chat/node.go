package main

import (
	"context"
	"errors"
	"os"

	"github.com/rollcall/rollcall/internal/node"
	"github.com/rollcall/rollcall/internal/node/config"
)

// startNode runs a node in this process, so that the example needs no cluster. It does what
// rollcall dev --allowed-origins does. stop ends the node and removes its data.
func startNode(ctx context.Context, origins ...string) (url string, stop func() error, err error) {
	const anyPort = "127.0.0.1:0"
	dir, err := os.MkdirTemp("", "rollcall-chat-")
	if err != nil {
		return "", nil, err
	}
	n, err := node.Open(config.Config{
		NodeID: "chat", DataDir: dir, Throwaway: true, HTTPAddr: anyPort, RaftAddr: anyPort, GossipAddr: anyPort,
		Security: config.Security{AllowedOrigins: origins},
	})
	if err != nil {
		return "", nil, errors.Join(err, os.RemoveAll(dir))
	}
	ended := make(chan error, 1)
	go func() { ended <- n.Run(context.WithoutCancel(ctx)) }()
	stop = func() error {
		n.Kill()
		return errors.Join(<-ended, os.RemoveAll(dir))
	}
	if err := n.Ready(ctx); err != nil {
		return "", nil, errors.Join(err, stop())
	}
	return "http://" + n.HTTPAddr(), stop, nil
}
