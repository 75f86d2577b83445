// Command consul stands in for Consul in the tests of hashicorp/consul/api, whose harness starts
// the program of that name. It runs a node of ROLLCALL_BIN and passes requests and answers on
// unchanged.
//
// It adds two fixtures. It answers the request for Connect's root certificates, for which the
// harness waits before each test. And it writes into the catalog what a Consul server registers
// about itself: its node and the service "consul". The tests read these back from rollcall.
package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"maps"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"os/signal"
	"syscall"
	"time"
)

const consulVersion = "1.16.0"

// agentConfig is the part of the harness's configuration that a node can follow.
type agentConfig struct {
	NodeName string            `json:"node_name"`
	NodeID   string            `json:"node_id"`
	NodeMeta map[string]string `json:"node_meta"`
	DataDir  string            `json:"data_dir"`
	// The tests ask at HTTP. The node takes Server, which the harness has reserved too.
	Ports struct{ HTTP, Server int }
}

func main() {
	switch args := os.Args[1:]; {
	case len(args) > 0 && args[0] == "version":
		fmt.Println(`{"Version":"` + consulVersion + `"}`)
	case len(args) == 3 && args[0] == "agent" && args[1] == "-config-file":
		if err := runAgent(args[2]); err != nil {
			log.Fatal(err)
		}
	default:
		log.Fatal("usage: consul version | consul agent -config-file FILE")
	}
}

// runAgent serves until the harness interrupts it.
func runAgent(path string) error {
	text, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	var config agentConfig
	if err := json.Unmarshal(text, &config); err != nil {
		return fmt.Errorf("read %s: %w", path, err)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()

	// The harness gives up after 2 s of refused connections, but waits for a slow answer.
	listener, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", config.Ports.HTTP))
	if err != nil {
		return err
	}
	context.AfterFunc(ctx, func() { listener.Close() })

	target := &url.URL{Scheme: "http", Host: fmt.Sprintf("127.0.0.1:%d", config.Ports.Server)}
	node := exec.CommandContext(ctx, os.Getenv("ROLLCALL_BIN"), "dev", "--consul-node", config.NodeName,
		"--data-dir", config.DataDir, "--http-addr", "127.0.0.1:0", "--consul-addr", target.Host)
	node.Stderr = os.Stderr
	if err := node.Start(); err != nil {
		return fmt.Errorf("start ROLLCALL_BIN: %w", err)
	}
	ended := make(chan error)
	go func() {
		err := node.Wait()
		stop()
		ended <- err
	}()
	defer func() {
		stop()
		<-ended
	}()

	for deadline := time.Now().Add(30 * time.Second); ; time.Sleep(25 * time.Millisecond) {
		if err = registerServer(ctx, target, config); err == nil {
			break
		}
		if ctx.Err() != nil || time.Now().After(deadline) {
			return fmt.Errorf("register the service consul: %w", err)
		}
	}

	routes := http.NewServeMux()
	routes.Handle("/", httputil.NewSingleHostReverseProxy(target))
	routes.HandleFunc("/v1/agent/connect/ca/roots", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `{"ActiveRootID":"none","TrustDomain":"none","Roots":[{}]}`)
	})
	if err := http.Serve(listener, routes); !errors.Is(err, net.ErrClosed) {
		return err
	}
	return nil
}

func registerServer(ctx context.Context, node *url.URL, config agentConfig) error {
	ip := node.Hostname()
	meta := map[string]string{"consul-network-segment": "", "consul-version": consulVersion}
	maps.Copy(meta, config.NodeMeta)
	body, err := json.Marshal(map[string]any{
		"Node":            config.NodeName,
		"ID":              config.NodeID,
		"Address":         ip,
		"TaggedAddresses": map[string]string{"lan": ip, "lan_ipv4": ip, "wan": ip, "wan_ipv4": ip},
		"NodeMeta":        meta,
		"Service":         map[string]any{"Service": "consul", "Port": config.Ports.Server},
	})
	if err != nil {
		return err
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPut, node.String()+"/v1/catalog/register", bytes.NewReader(body))
	if err != nil {
		return err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if text, _ := io.ReadAll(response.Body); response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", response.Status, text)
	}
	return nil
}
