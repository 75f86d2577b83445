// Command consul stands in for Consul in the tests of hashicorp/consul/api, whose harness starts
// the program of that name. It runs a node of ROLLCALL_BIN and passes requests and answers on
// unchanged.
//
// It adds two fixtures. It answers the request for Connect's root certificates, for which the
// harness waits before each test. And it registers the service "consul" with the node, because
// the tests expect a new server to have it.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"syscall"
	"time"
)

// agentConfig is the part of the harness's configuration that a node can follow.
type agentConfig struct {
	NodeName string `json:"node_name"`
	DataDir  string `json:"data_dir"`
	// The tests ask at HTTP. The node takes Server, which the harness has reserved too.
	Ports struct{ HTTP, Server int }
}

func main() {
	switch args := os.Args[1:]; {
	case len(args) > 0 && args[0] == "version":
		fmt.Println(`{"Version":"1.16.0"}`)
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
	node := exec.CommandContext(ctx, os.Getenv("ROLLCALL_BIN"), "dev", "--node-id", config.NodeName,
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
		if err = registerConsulService(ctx, target); err == nil {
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

func registerConsulService(ctx context.Context, node *url.URL) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodPut, node.String()+"/v1/agent/service/register",
		strings.NewReader(`{"Name":"consul","Port":`+node.Port()+`}`))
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
