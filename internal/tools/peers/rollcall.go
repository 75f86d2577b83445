package main

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httputil"
	"os/exec"
	"strconv"
	"strings"
	"time"

	"github.com/rollcall/rollcall/internal/lib/sse"
	"github.com/rollcall/rollcall/internal/loadgen/driver"
	"github.com/rollcall/rollcall/internal/localcluster"
)

// rollcall is a cluster of three nodes.
type rollcall struct {
	group
	cluster  *localcluster.Cluster
	binary   string // runs `rollcall bench`
	seq      int    // of the last heartbeats that renewOnce sent
	jsClient string // path of the JavaScript client of the nodes' release
}

func startRollcall(ctx context.Context, b *bench) (server, error) { return startRollcallWith(ctx, b) }

// startRollcallWith gives the first node further arguments.
func startRollcallWith(ctx context.Context, b *bench, args ...string) (r *rollcall, err error) {
	r = &rollcall{binary: b.driver, jsClient: b.jsClient}
	r.cluster, err = localcluster.New(localcluster.Config{
		Binary: b.rollcall, Dir: b.place.dir, Size: 3, Args: []string{"--log-level", "warn"},
		Insecure: true, // the workloads with people add a ticket key
		Place: func(i int, n *localcluster.Node) {
			n.HTTP, n.Raft, n.Gossip = b.place.port(3*i), b.place.port(3*i+1), b.place.port(3*i+2)
			r.hosts, r.processes = append(r.hosts, n.HTTP), append(r.processes, n.Process)
			n.Args, args = args, nil
		},
	})
	if err == nil {
		err = r.cluster.Start()
	}
	if err != nil {
		return r, err
	}
	return r, waitReady(ctx, r, r.cluster.WaitReady)
}

func (r *rollcall) findLeader(ctx context.Context) (int, error) { return r.cluster.Leader(ctx) }

func (r *rollcall) openWriter(ctx context.Context, node int) (writer, error) {
	c, err := dialHTTP(ctx, r.hosts[node])
	if err != nil {
		return nil, err
	}
	return &rollcallWriter{c}, nil
}

// rollcallWriter writes over one HTTP connection.
type rollcallWriter struct{ conn *httpConn }

func (w *rollcallWriter) Close() { w.conn.Close() }

func (w *rollcallWriter) grant(_ context.Context, id string, ttl time.Duration) (lease, error) {
	class, _, _ := strings.Cut(id, "-")
	body := fmt.Appendf(nil, `{"service":%q,"address":%q,"port":%d,"tags":%s,"meta":%s,"ttl_ms":%d}`,
		class, recordAddress, recordPort, recordTags, recordMeta, ttl.Milliseconds())
	answer, err := w.conn.exchange(w.conn.composeRequest("PUT", "/v1/leases/"+id, body))
	if err != nil {
		return lease{}, err
	}
	var granted struct{ Epoch int64 }
	if err := json.Unmarshal(answer, &granted); err != nil {
		return lease{}, fmt.Errorf("read a grant: %w", err)
	}
	return lease{id, granted.Epoch}, nil
}

func (w *rollcallWriter) end(_ context.Context, l lease) error {
	_, err := w.conn.exchange(w.conn.composeRequest("DELETE", fmt.Sprintf("/v1/leases/%s?epoch=%d", l.id, l.number), nil))
	return err
}

// openHeartbeats opens a client that renews leases in turn, one per request.
func (r *rollcall) openHeartbeats(ctx context.Context, node int, leases []lease) (driver.Client, error) {
	c, err := dialHTTP(ctx, r.hosts[node])
	if err != nil {
		return nil, err
	}
	next, sent := inTurn(leases), 0
	var body []byte
	return client{func(context.Context) error {
		l := next()
		body = fmt.Appendf(body[:0], `{"epoch":%d,"seq":%d}`, l.number, 1+sent/len(leases))
		sent++
		_, err := c.exchange(c.composeRequest("POST", "/v1/leases/"+l.id+"/heartbeat", body))
		return err
	}, c.Close}, nil
}

// renewOnce sends the renewals in batches of a thousand.
func (r *rollcall) renewOnce(ctx context.Context, leases []lease, _ time.Duration) ([]time.Time, error) {
	c, err := dialHTTP(ctx, r.hosts[0])
	if err != nil {
		return nil, err
	}
	defer c.Close()
	r.seq++
	return renewInBatches(leases, func(batch []lease) error { return renewBatch(c, batch, r.seq) })
}

func renewBatch(c *httpConn, leases []lease, seq int) error {
	body := []byte(`{"beats":[`)
	for i, l := range leases {
		if i > 0 {
			body = append(body, ',')
		}
		body = fmt.Appendf(body, "[%d,%d]", l.number, seq)
	}
	answer, err := c.exchange(c.composeRequest("POST", "/v1/heartbeats", append(body, "]}"...)))
	if err != nil {
		return err
	}
	var got struct{ Accepted int }
	if err := json.Unmarshal(answer, &got); err != nil || got.Accepted != len(leases) {
		return fmt.Errorf("%w: %d of %d heartbeats accepted (%v)", errAnswer, got.Accepted, len(leases), err)
	}
	return nil
}

func (r *rollcall) openLister(ctx context.Context, node int, class string, how consistency, want int) (driver.Client, error) {
	c, err := dialHTTP(ctx, r.hosts[node])
	if err != nil {
		return nil, err
	}
	path := fmt.Sprintf("/v1/alive?service=%s&limit=1000&consistency=%s", class, how)
	return client{func(context.Context) error {
		for total, page := 0, path; ; {
			body, err := c.exchange(c.composeRequest("GET", page, nil))
			if err != nil {
				return err
			}
			n, err := strconv.Atoi(textBetween(body, `"count":`, `,`)) // without decoding the leases
			if err != nil {
				return fmt.Errorf("%w: a list without a count", errAnswer)
			}
			if total += n; total >= want || !bytes.Contains(body, []byte(`"next_cursor"`)) {
				return checkCount(total, want)
			}
			page = path + "&cursor=" + textBetween(body, `"next_cursor":"`, `"`)
		}
	}, c.Close}, nil
}

// runBench runs `rollcall bench` and reads its result.
func (r *rollcall) runBench(ctx context.Context, args ...string) (benchResult, error) {
	var result benchResult
	args = append(args, "-o", "json", "--endpoints", strings.Join(r.cluster.Endpoints(), ","))
	cmd := exec.CommandContext(ctx, r.binary, append([]string{"bench"}, args...)...)
	out, err := cmd.Output()
	if err != nil {
		return result, fmt.Errorf("rollcall bench %s: %w", strings.Join(args, " "), err)
	}
	if err := json.Unmarshal(out, &result); err != nil {
		return result, fmt.Errorf("read the result of rollcall bench: %w", err)
	}
	if result.Errors > 0 {
		return result, fmt.Errorf("%w: %d requests failed", errAnswer, result.Errors)
	}
	return result, nil
}

// benchResult holds the members of a result of `rollcall bench` that this program needs.
type benchResult struct {
	RenewalsPerS float64 `json:"renewals_per_s"`
	Errors       int64   `json:"errors"`
	Latency      struct {
		P50 float64 `json:"p50"`
		P99 float64 `json:"p99"`
	} `json:"latency_ms"`
	BeatsPerRequest float64 `json:"beats_per_request"`
	AllNodes        struct {
		Microseconds *float64 `json:"cpu_us_per_request"` // nil if a node did not report its processor time
	} `json:"all_nodes"`
}

// renewals returns the sample of a run of renewals, in the order of rateColumns.
func (r *benchResult) renewals() sample {
	cost := unknown
	if r.AllNodes.Microseconds != nil {
		cost = *r.AllNodes.Microseconds / max(1, r.BeatsPerRequest)
	}
	return sample{r.RenewalsPerS, r.Latency.P50, r.Latency.P99, cost}
}

// watch reads server-sent events.
func (r *rollcall) watch(ctx context.Context, node int, class string, ready func(), seen func(change)) error {
	c, err := dialHTTP(ctx, r.hosts[node])
	if err != nil {
		return err
	}
	defer c.Close()
	ask := fmt.Sprintf("GET /v1/watch?service=%s HTTP/1.1\r\nHost: %s\r\nAccept: text/event-stream\r\n\r\n", class, c.host)
	if _, err := c.conn.Write([]byte(ask)); err != nil {
		return err
	}
	head, err := c.answers.ReadHead()
	if err != nil || head.Status != http.StatusOK {
		return fmt.Errorf("%w: %d to a watch (%v)", errAnswer, head.Status, err)
	}
	in := c.answers.In
	if head.Chunked {
		in = bufio.NewReader(httputil.NewChunkedReader(in))
	}
	for events := sse.NewReader(in, driver.MaxBody); ; {
		e, err := events.Next()
		if err != nil {
			return fmt.Errorf("read a watch: %w", err)
		}
		switch e.Name {
		case "snapshot": // it is empty, and shows that the watch has begun
			ready()
		case "registered", "left", "expired":
			seen(change{id: textBetween(e.Data, `"id":"`, `"`), gone: e.Name != "registered"})
		}
	}
}

// textBetween returns the text from after the first occurrence of one string until the
// next occurrence of another. It reads answers whose form is known faster than a JSON
// decoder.
func textBetween(text []byte, before, after string) string {
	_, rest, _ := bytes.Cut(text, []byte(before))
	value, _, _ := bytes.Cut(rest, []byte(after))
	return string(value)
}
