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
)

// rollcall is a cluster of three nodes.
type rollcall struct {
	binary    string
	processes []*process
	hosts     []string // addresses of the HTTP API
	seq       int      // of the last heartbeats that renewOnce sent
}

func startRollcall(ctx context.Context, b *bench) (server, error) {
	r := &rollcall{binary: b.rollcall}
	var seeds []string
	for n := range 3 {
		r.hosts = append(r.hosts, b.place.port(3*n))
		seeds = append(seeds, b.place.port(3*n+2))
	}
	for n := range 3 {
		if err := r.startNode(b.place, n, strings.Join(seeds, ",")); err != nil {
			return r, err
		}
	}
	return r, waitReady(ctx, r.processes, r.checkReady)
}

func (r *rollcall) startNode(at *place, n int, seeds string) error {
	dir, err := at.newDir("rollcall")
	if err != nil {
		return err
	}
	name := fmt.Sprintf("n%d", n)
	p, err := startProcess(at.dir, name, r.binary, "server", "--node-id", name, "--data-dir", dir,
		"--bootstrap-expect", "3", "--log-level", "warn", "--http-addr", at.port(3*n),
		"--raft-addr", at.port(3*n+1), "--gossip-addr", at.port(3*n+2), "--join", seeds)
	if err == nil {
		r.processes = append(r.processes, p)
	}
	return err
}

func (r *rollcall) checkReady(ctx context.Context) error {
	for _, host := range r.hosts {
		if _, err := r.get(ctx, host, "/readyz"); err != nil {
			return err
		}
	}
	return nil
}

func (r *rollcall) get(ctx context.Context, host, path string) ([]byte, error) {
	c, err := dialHTTP(ctx, host)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	return c.exchange(c.composeRequest("GET", path, nil))
}

func (r *rollcall) nodes() []*process { return r.processes }

func (r *rollcall) findLeader(ctx context.Context) (int, error) {
	body, err := r.get(ctx, r.hosts[0], "/v1/cluster")
	if err != nil {
		return 0, err
	}
	var cluster struct{ Leader string }
	if err := json.Unmarshal(body, &cluster); err != nil {
		return 0, fmt.Errorf("read /v1/cluster: %w", err)
	}
	for i, p := range r.processes {
		if p.name == cluster.Leader {
			return i, nil
		}
	}
	return 0, fmt.Errorf("%w: leader %q", errAnswer, cluster.Leader)
}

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

// renewOnce sends the renewals in batches of a thousand.
func (r *rollcall) renewOnce(ctx context.Context, leases []lease, _ time.Duration) ([]time.Time, error) {
	c, err := dialHTTP(ctx, r.hosts[0])
	if err != nil {
		return nil, err
	}
	defer c.Close()
	r.seq++
	var sent []time.Time
	for len(leases) > 0 {
		batch := leases[:min(1000, len(leases))]
		now := time.Now()
		if err := renewBatch(c, batch, r.seq); err != nil {
			return nil, err
		}
		for range batch {
			sent = append(sent, now)
		}
		leases = leases[len(batch):]
	}
	return sent, nil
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

func (r *rollcall) openLister(ctx context.Context, node int, class string, how consistency) (*lister, error) {
	c, err := dialHTTP(ctx, r.hosts[node])
	if err != nil {
		return nil, err
	}
	path := fmt.Sprintf("/v1/alive?service=%s&limit=1000&consistency=%s", class, how)
	return &lister{func(context.Context) (int, error) {
		body, err := c.exchange(c.composeRequest("GET", path, nil))
		if err != nil {
			return 0, err
		}
		return readCount(body)
	}, c.Close}, nil
}

// runBench runs `rollcall bench` and reads its result.
func (r *rollcall) runBench(ctx context.Context, args ...string) (benchResult, error) {
	var result benchResult
	args = append(args, "-o", "json", "--endpoints", "http://"+strings.Join(r.hosts, ",http://"))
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
	GrantsPerS   float64 `json:"grants_per_s"` // of a run of renewals: how fast its leases were granted before
	Errors       int64   `json:"errors"`
	Latency      struct {
		P50 float64 `json:"p50"`
		P99 float64 `json:"p99"`
	} `json:"latency_ms"`
	BeatsPerRequest float64 `json:"beats_per_request"` // 0 of a run of grants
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

// grants returns the sample of a run of grants.
func (r *benchResult) grants() sample {
	s := r.renewals()
	s[0] = r.GrantsPerS
	return s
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
	err = readEvents(in, ready, seen)
	if ctx.Err() != nil {
		return nil
	}
	return err
}

// readEvents reads until the stream ends. The first event is the snapshot, which is
// empty here. It shows that the watch has begun.
func readEvents(in *bufio.Reader, ready func(), seen func(change)) error {
	kind := ""
	for {
		line, err := in.ReadSlice('\n')
		if err != nil {
			return fmt.Errorf("read a watch: %w", err)
		}
		name, value, _ := bytes.Cut(bytes.TrimRight(line, "\r\n"), []byte(": "))
		switch string(name) {
		case "event":
			kind = string(value)
		case "data":
			handleEvent(kind, value, ready, seen)
		}
	}
}

func handleEvent(kind string, data []byte, ready func(), seen func(change)) {
	switch kind {
	case "snapshot":
		ready()
	case "registered":
		seen(change{id: textBetween(data, `"id":"`, `"`)})
	case "left", "expired":
		seen(change{id: textBetween(data, `"id":"`, `"`), gone: true})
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

// readCount reads the count of a list, without decoding its leases.
func readCount(list []byte) (int, error) {
	n, err := strconv.Atoi(textBetween(list, `"count":`, `,`))
	if err != nil {
		return 0, fmt.Errorf("%w: a list without a count", errAnswer)
	}
	return n, nil
}
