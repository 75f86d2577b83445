//go:build e2e || e2e_docker

package e2e_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"time"

	"github.com/google/uuid"

	"github.com/rollcall/rollcall/api/wire"
)

var web = &http.Client{Transport: webTransport{plain: &http.Transport{MaxIdleConnsPerHost: 4_096}}}

// answer is what a node said. A node that said nothing has status 0.
type answer struct {
	status  int
	header  http.Header
	problem wire.Problem
	err     error
	took    time.Duration
}

func (a answer) String() string {
	if a.err != nil {
		return fmt.Sprintf("no answer in %v: %v", a.took, a.err)
	}
	return fmt.Sprintf("%d %s in %v", a.status, a.problem.Code, a.took)
}

func (a answer) ok() bool { return a.status == 200 || a.status == 201 }

// ask sends one request, in its own time and to nobody else, and decodes a good
// answer into out.
func ask(method, endpoint, path string, body, out any, within time.Duration) answer {
	ctx, cancel := context.WithTimeout(context.Background(), within)
	defer cancel()
	started := time.Now()
	a := send(ctx, method, endpoint+path, nil, body, out)
	a.took = time.Since(started)
	return a
}

func send(ctx context.Context, method, url string, header http.Header, body, out any) (a answer) {
	var text bytes.Buffer
	if body != nil {
		if a.err = json.NewEncoder(&text).Encode(body); a.err != nil {
			return a
		}
	}
	req, err := http.NewRequestWithContext(ctx, method, url, &text)
	if err != nil {
		return answer{err: err}
	}
	maps.Copy(req.Header, header)
	if body != nil {
		req.Header.Set("Content-Type", wire.TypeJSON)
	}
	res, err := web.Do(req)
	if err != nil {
		return answer{err: err}
	}
	defer res.Body.Close()
	a.header = res.Header
	if res.StatusCode >= 300 {
		out = &a.problem
	}
	if out != nil {
		if err := json.NewDecoder(res.Body).Decode(out); err != nil {
			return answer{err: fmt.Errorf("read answer %d: %w", res.StatusCode, err)}
		}
	}
	a.status = res.StatusCode
	return a
}

func get(endpoint, path string, out any) answer {
	return ask("GET", endpoint, path, nil, out, 5*time.Second)
}

// patience is for how long a client asks again.
const patience = 20 * time.Second

// persist asks again while there is no answer, or one that says to come again: a
// machine that stands still for a moment deposes the leader. Where a refusal is what
// is tested, ask once.
func persist(ask func(try int) answer) answer {
	return persistUntil(time.Now().Add(patience), ask)
}

// persistUntil is persist where many questions share their patience.
func persistUntil(end time.Time, ask func(try int) answer) answer {
	for try := 0; ; try++ {
		a := ask(try)
		if a.status != 0 && a.status != 503 || time.Now().After(end) {
			return a
		}
		pass(context.Background(), 20*time.Millisecond)
	}
}

// insist persists at one endpoint.
func insist(method, endpoint, path string, body, out any) answer {
	return persist(func(int) answer { return ask(method, endpoint, path, body, out, 5*time.Second) })
}

// register persists at one endpoint, registerAt at one after the other: all tries
// together are one grant.
func register(endpoint, id string, reg wire.Registration) (wire.Grant, answer) {
	return registerAt([]string{endpoint}, id, reg)
}

func registerAt(endpoints []string, id string, reg wire.Registration) (g wire.Grant, a answer) {
	key := http.Header{"Idempotency-Key": {uuid.NewString()}}
	a = persist(func(try int) answer {
		g, a = registerOnce(endpoints[try%len(endpoints)], id, key, reg, 5*time.Second)
		return a
	})
	return g, a
}

func registerOnce(endpoint, id string, header http.Header, reg wire.Registration, within time.Duration) (g wire.Grant, a answer) {
	ctx, cancel := context.WithTimeout(context.Background(), within)
	defer cancel()
	a = send(ctx, "PUT", endpoint+wire.PathLeases+"/"+id, header, reg, &g)
	return g, a
}

// renew persists; heartbeat asks once.
func renew(endpoint, id string, epoch, seq uint64) (r wire.Renewed, a answer) {
	a = persist(func(int) answer {
		r, a = heartbeat(endpoint, id, epoch, seq, 5*time.Second)
		return a
	})
	return r, a
}

func heartbeat(endpoint, id string, epoch, seq uint64, within time.Duration) (wire.Renewed, answer) {
	var r wire.Renewed
	a := ask("POST", endpoint, wire.PathLeases+"/"+id+"/heartbeat", wire.Heartbeat{Epoch: epoch, Seq: seq}, &r, within)
	return r, a
}
