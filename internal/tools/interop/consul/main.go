// Command consul stands in for Consul in the tests of hashicorp/consul/api, whose harness starts
// the program of that name. It runs a node of ROLLCALL_BIN and passes requests and responses on
// unchanged: to the node's own Consul API, or to an agent of it if THROUGH_AGENT is true.
//
// It adds two fixtures. It responds to the request for Connect's root certificates, for which the
// harness waits before each test. And it registers what a Consul server registers about itself: its
// node and the service "consul". The tests read these back from rollcall.
package main

import (
	"bytes"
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
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	"github.com/rollcall/rollcall/internal/localcluster"
)

const (
	consulVersion = "1.16.0"
	loopback      = "127.0.0.1"
	startTimeout  = time.Minute
)

// config is the part of the harness's configuration that rollcall can follow.
type config struct {
	NodeName string            `json:"node_name"`
	NodeID   string            `json:"node_id"`
	NodeMeta map[string]string `json:"node_meta"`
	DataDir  string            `json:"data_dir"`
	// The tests send their requests to HTTP. The harness has reserved the others too, so rollcall
	// takes Server for the Consul API and HTTPS for its own.
	Ports struct{ HTTP, Server, HTTPS int }
}

func main() {
	switch args := os.Args[1:]; {
	case len(args) > 0 && args[0] == "version":
		fmt.Println(`{"Version":"` + consulVersion + `"}`)
	case len(args) >= 3 && args[0] == "agent" && args[1] == "-config-file":
		if err := serve(args[2]); err != nil {
			log.Fatal(err)
		}
	default:
		log.Fatal("usage: consul version | consul agent -config-file FILE")
	}
}

// serve runs until the harness interrupts it.
func serve(path string) error {
	text, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	b := backend{config: config{NodeMeta: map[string]string{"consul-network-segment": "", "consul-version": consulVersion}}}
	if err := json.Unmarshal(text, &b.config); err != nil {
		return fmt.Errorf("read %s: %w", path, err)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()

	listener, err := net.Listen("tcp", localcluster.Loopback(b.Ports.HTTP))
	if err != nil {
		return err
	}
	context.AfterFunc(ctx, func() { listener.Close() })
	// The harness polls for 2 s whatever the responses are, and waits for a slow one. Leaving its
	// first request waiting for most of that time saves half the CPU time of a test.
	time.Sleep(1500 * time.Millisecond)

	defer b.stop()
	start := b.startSharedNode
	if os.Getenv("THROUGH_AGENT") == "true" {
		start = b.startAgent
	}
	starting, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	if err := start(starting); err != nil {
		return err
	}

	// This proxy adds no X-Forwarded-For, which a node without a secret refuses.
	target := &url.URL{Scheme: "http", Host: b.consulAddr()}
	routes := http.NewServeMux()
	routes.Handle("/", &httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(target) }})
	routes.HandleFunc("/v1/agent/connect/ca/roots", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `{"ActiveRootID":"none","TrustDomain":"none","Roots":[{}]}`)
	})
	if err := http.Serve(listener, routes); !errors.Is(err, net.ErrClosed) {
		return err
	}
	return nil
}

// backend is the processes of rollcall that serve one test.
type backend struct {
	config
	processes []*localcluster.Process
}

func (b *backend) consulAddr() string { return localcluster.Loopback(b.Ports.Server) }

func (b *backend) startSharedNode(ctx context.Context) error {
	err := b.start("dev", "--http-addr", localcluster.Loopback(0), "--consul-node", b.NodeName, "--consul-addr", b.consulAddr())
	if err != nil {
		return err
	}
	return b.retry(ctx, "PUT", "http://"+b.consulAddr()+"/v1/catalog/register", map[string]any{
		"Node":            b.NodeName,
		"ID":              b.NodeID,
		"Address":         loopback,
		"TaggedAddresses": map[string]string{"lan": loopback, "lan_ipv4": loopback, "wan": loopback, "wan_ipv4": loopback},
		"NodeMeta":        b.NodeMeta,
		"Service":         map[string]any{"Service": "consul", "Port": b.Ports.Server},
	}, "true")
}

func (b *backend) startAgent(ctx context.Context) error {
	cluster, agent := localcluster.Loopback(b.Ports.HTTPS), "http://"+b.consulAddr()
	if err := b.start("dev", "--http-addr", cluster); err != nil {
		return err
	}
	if err := b.retry(ctx, "GET", "http://"+cluster+"/readyz", nil, ""); err != nil {
		return err
	}
	args := []string{"--addr", cluster, "--node", b.NodeName, "--advertise", loopback, "--consul-addr", b.consulAddr()}
	for key, value := range b.NodeMeta {
		args = append(args, "--node-meta", key+"="+value)
	}
	if err := b.start("agent", args...); err != nil {
		return err
	}
	if err := b.retry(ctx, "PUT", agent+"/v1/agent/service/register", map[string]any{"Name": "consul", "Port": b.Ports.Server}, ""); err != nil {
		return err
	}
	return b.retry(ctx, "GET", agent+"/v1/catalog/service/consul", nil, b.NodeName)
}

// start runs a command of rollcall with a data directory of its own.
func (b *backend) start(command string, args ...string) error {
	dir := filepath.Join(filepath.Dir(b.DataDir), command)
	p := &localcluster.Process{Name: "rollcall " + command, LogFile: dir + ".log"}
	b.processes = append(b.processes, p)
	return p.Start(localcluster.Command(os.Getenv("ROLLCALL_BIN"), append([]string{command, "--data-dir", dir}, args...)...))
}

// stop kills the processes. The harness shows their logs if the test has failed.
func (b *backend) stop() {
	for _, p := range b.processes {
		p.Kill()
		log.Printf("the end of the log of %s:\n%s", p.Name, p.LogTail())
	}
}

// retry repeats a request until its response has the status 200 and contains want.
func (b *backend) retry(ctx context.Context, method, url string, body any, want string) error {
	var encoded bytes.Buffer
	if body != nil {
		if err := json.NewEncoder(&encoded).Encode(body); err != nil {
			return err
		}
	}
	return localcluster.Poll(ctx, b.processes, func(ctx context.Context) error {
		request, err := http.NewRequestWithContext(ctx, method, url, bytes.NewReader(encoded.Bytes()))
		if err != nil {
			return err
		}
		response, err := http.DefaultClient.Do(request)
		if err != nil {
			return err
		}
		defer response.Body.Close()
		text, err := io.ReadAll(response.Body)
		if response.StatusCode != http.StatusOK || !bytes.Contains(text, []byte(want)) {
			return fmt.Errorf("%s %s: %s: %s", method, url, response.Status, text)
		}
		return err
	})
}
