// Chat is a web application with rooms, typing indicators, friends, statuses and offline messages.
// This program is its backend, which signs tickets, bans users and keeps a history; static/chat.js talks to rollcall.
package main

import (
	"context"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"flag"
	"fmt"
	"log"
	"net"
	"net/http"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
)

func main() {
	addr := flag.String("addr", "127.0.0.1:8080", "where to serve the page; there are no passwords, so keep it on loopback")
	nodes := flag.String("nodes", "", "comma-separated URLs of a cluster that allows this page's origin, with an admin's token in ROLLCALL_TOKEN;\n"+
		"by default a node runs in this process")
	keyFile := flag.String("key", "", "PEM file of an Ed25519 private key that the cluster of --nodes knows as a ticket key;\n"+
		"with it, a token of the role gateway is enough")
	flag.Parse()
	listener, err := net.Listen("tcp", *addr)
	if err != nil {
		log.Fatalf("%v: choose another --addr", err)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err = run(ctx, listener, *nodes, *keyFile)
	stop()
	if err != nil {
		log.Fatal(err)
	}
}

// run serves the application until ctx ends.
func run(ctx context.Context, listener net.Listener, nodes, keyFile string) (err error) {
	origin := "http://" + listener.Addr().String()
	config := clientsdk.ConfigFromEnv()
	if nodes == "" {
		var stopNode func() error
		_, port, _ := net.SplitHostPort(listener.Addr().String())
		if nodes, stopNode, err = startNode(ctx, origin, "http://localhost:"+port, "http://127.0.0.1:"+port); err != nil {
			return fmt.Errorf("start a node: %w", err)
		}
		defer func() { err = errors.Join(err, stopNode()) }()
		config = clientsdk.Config{}
	}
	config.Endpoints, config.Namespace = strings.Split(nodes, ","), namespace
	client, err := clientsdk.New(config)
	if err != nil {
		return err
	}
	defer client.Close()

	// A real application keeps its key, and an admin registers it once: rollcall ticket-key add.
	b := backend{nodes: config.Endpoints, cluster: client, history: history{rooms: map[string][]line{}}}
	if keyFile != "" {
		if b.key, err = readKey(keyFile); err != nil {
			return fmt.Errorf("read --key: %w", err)
		}
	} else {
		var id string
		if b.key, id, err = registerNewKey(ctx, client); err != nil {
			return fmt.Errorf("register the key: %w", err)
		}
		defer func() { err = errors.Join(err, revokeKey(context.WithoutCancel(ctx), client, id)) }()
	}

	fmt.Printf("The chat is at %s/ (Ctrl-C ends it)\nrollcall's dashboard: %s/#/?ns=%s\n", origin, config.Endpoints[0], namespace)
	server := http.Server{Handler: b.routes(), ReadHeaderTimeout: 10 * time.Second}
	context.AfterFunc(ctx, func() { _ = server.Close() })
	if err := server.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}

// readKey signs a ticket on trial, so that a wrong file stops the program instead of its first user.
func readKey(file string) ([]byte, error) {
	key, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}

	_, err = clientsdk.SignTicket(key, clientsdk.TicketClaims{Owner: ann})
	return key, err
}

// registerNewKey makes a key pair, and gives the cluster its public half.
func registerNewKey(ctx context.Context, client *clientsdk.Client) (key []byte, id string, err error) {
	public, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		return nil, "", err
	}
	der, err := x509.MarshalPKCS8PrivateKey(private)
	if err != nil {
		return nil, "", err
	}
	key = pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})

	if der, err = x509.MarshalPKIXPublicKey(public); err != nil {
		return nil, "", err
	}
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	text := pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der})
	added, err := client.AddTicketKey(ctx, wire.NewTicketKey{Name: "chat example", PublicKey: string(text)})
	return key, added.ID, err
}

func revokeKey(ctx context.Context, client *clientsdk.Client, id string) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	_, err := client.RevokeTicketKey(ctx, id)
	return err
}
