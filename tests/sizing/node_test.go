//go:build linux

package sizing_test

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"

	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/clientsdk/admin"
	"github.com/rollcall/rollcall/internal/localcluster"
	"github.com/rollcall/rollcall/internal/sdk/credentials"
	"github.com/rollcall/rollcall/internal/sdk/private"
	"github.com/rollcall/rollcall/internal/tools/clustertest"
)

// minCapacity is the capacity in bytes with which a node keeps all tombstones of the chat. They may take an eighth.
const minCapacity = 2.5e9

// node is a secured cluster of one process. Every node of a larger cluster holds the same records.
type node struct {
	client *clientsdk.Client
	addr   string
	token  string
	tls    *tls.Config
}

func build(b *testing.B) string {
	if binary := os.Getenv("ROLLCALL_BINARY"); binary != "" {
		return binary
	}
	return clustertest.Build(b, "../..")
}

func startNode(b *testing.B, binary string, flags ...string) *node {
	// With either variable, the node would not tune its garbage collector as it does by default.
	b.Setenv("GOGC", "")
	b.Setenv("GOMEMLIMIT", "")
	cluster := clustertest.New(b, localcluster.Config{Binary: binary, Size: 1, Args: flags}).Secure().Start()

	config := clientsdk.Config{Endpoints: cluster.Addrs(), Token: cluster.AdminToken}
	resolved, err := credentials.Of(config)
	check(b, err)
	config.Logger = slog.New(slog.DiscardHandler)
	client, err := clientsdk.New(config)
	check(b, err)
	b.Cleanup(func() { client.Close() })

	clustertest.Await(b, time.Minute, func(ctx context.Context) error {
		_, err := admin.New(client).Services(ctx, clientsdk.Linearizable)
		return err
	}, cluster.Processes()...)

	n := &node{
		client: client,
		addr:   cluster.Addrs()[0],
		token:  cluster.AdminToken,
		tls:    resolved.TLSConfig("127.0.0.1"),
	}
	if got := n.usage(b).capacity; got < minCapacity && !testing.Short() {
		b.Fatalf("got a capacity of %.0f MB, want %.0f: set TMPDIR to a larger disk", got/1e6, minCapacity/1e6)
	}
	return n
}

// usage is a reading of a node's metrics.
type usage struct {
	resident    float64 // bytes of memory
	heap        float64 // bytes of objects, with the garbage since the last collection
	stored      float64 // bytes of state on disk
	capacity    float64 // bytes of state for which the disk has space
	collectedAt float64 // time of the last garbage collection
}

// peakUsage returns the reading with the most resident memory in a whole cycle of the garbage collector.
// It first waits until the node has collected the buffers of a burst, and has tuned its collector again.
func (n *node) peakUsage(b *testing.B) usage {
	if testing.Short() {
		return n.usage(b)
	}

	time.Sleep(10 * time.Second)
	n.readUntilCollection(b)
	return slices.MaxFunc(n.readUntilCollection(b), func(x, y usage) int { return cmp.Compare(x.resident, y.resident) })
}

// liveUsage returns a reading whose heap has little garbage. It takes two collections to empty the pools of a burst.
func (n *node) liveUsage(b *testing.B) usage {
	if testing.Short() {
		return n.usage(b)
	}

	n.readUntilCollection(b)
	readings := n.readUntilCollection(b)
	return readings[len(readings)-1]
}

// readUntilCollection returns readings up to the first one after the next garbage collection. They
// make garbage, but too little for the node to consider itself busy.
func (n *node) readUntilCollection(b *testing.B) []usage {
	first := n.usage(b)
	readings := []usage{first}
	for {
		time.Sleep(250 * time.Millisecond)

		now := n.usage(b)
		readings = append(readings, now)
		if now.collectedAt != first.collectedAt {
			return readings
		}
	}
}

func (n *node) usage(b *testing.B) usage {
	body, _, err := private.Of(n.client).Bulk(b.Context(), http.MethodGet, "/metrics", nil, nil)
	check(b, err)
	defer body.Close()

	u, err := parseUsage(body)
	check(b, err)
	return u
}

func parseUsage(metrics io.Reader) (usage, error) {
	parser := expfmt.NewTextParser(model.UTF8Validation)
	families, err := parser.TextToMetricFamilies(metrics)
	if err != nil {
		return usage{}, fmt.Errorf("parse the metrics: %w", err)
	}

	gauge := func(name string) float64 { return families[name].GetMetric()[0].GetGauge().GetValue() }
	return usage{
		resident:    gauge("process_resident_memory_bytes"),
		heap:        gauge("go_memstats_heap_alloc_bytes"),
		stored:      gauge("rollcall_store_state_bytes"),
		capacity:    gauge("rollcall_store_state_capacity_bytes"),
		collectedAt: gauge("go_memstats_last_gc_time_seconds"),
	}, nil
}

func check(tb testing.TB, err error) {
	tb.Helper()
	if err != nil {
		tb.Fatal(err)
	}
}
