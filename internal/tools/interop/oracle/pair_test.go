package oracle

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// watched are read after every write. The first two lines show the whole state. The others are
// there for their indexes, which clients use as a signal to read something else.
var watched = []string{
	"GET agent/services", "GET agent/checks", "GET catalog/nodes",
	"GET health/service/web", "GET health/service/db", "GET health/state/any", "GET session/list",
	"GET catalog/services", "GET catalog/services?node-meta=rack:a", "GET catalog/services?filter=ServiceName != nobody",
	"GET catalog/service/web", "GET health/checks/web",
}

// difference is a field in which the responses to a request differ.
type difference struct {
	write            string // the latest one
	request, field   string
	consul, rollcall string // JSON, or "absent"
}

func (d difference) String() string {
	return fmt.Sprintf("%s: %s\n\tConsul:   %s\n\trollcall: %s\n", d.request, d.field, d.consul, d.rollcall)
}

// compare lists the differences between two objects. If the statuses differ, that is the only one.
func compare(path string, a, b object) (found []difference) {
	keys := slices.AppendSeq(slices.Collect(maps.Keys(a)), maps.Keys(b))
	slices.Sort(keys)
	if path == "" && a["status"] != b["status"] && a["error"] == nil && b["error"] == nil {
		keys = []string{"status"}
	}
	for _, key := range slices.Compact(keys) {
		if x, y, ok := both[object](a[key], b[key]); ok {
			found = append(found, compare(path+key+".", x, y)...)
		} else if x, y, ok := both[list](a[key], b[key]); ok {
			found = append(found, compare(path+key+".", x, y)...)
		} else if x, y := show(a, key), show(b, key); x != y {
			found = append(found, difference{field: path + key, consul: x, rollcall: y})
		}
	}
	return found
}

func both[T any](a, b any) (x, y T, ok bool) {
	x, isA := a.(T)
	y, isB := b.(T)
	return x, y, isA && isB
}

func show(o object, key string) string {
	value, ok := o[key]
	if !ok {
		return "absent"
	}
	if l, ok := value.(list); ok {
		return "[" + strings.Trim(encode(slices.Collect(maps.Values(l))), "nul[]") + "]"
	}
	return encode(value)
}

// pair runs sequences of requests on Consul and on one subject.
type pair struct {
	*machine
	subject          string
	consul, rollcall *side
	timeout          time.Duration // for the two to agree

	write    string
	seen     map[string][2]response // the latest responses to the watched requests
	diverged bool                   // an accepted difference has left the two in different states
}

// run returns the first differences that no rule accepts, and the steps up to them.
func (p *pair) run(steps []string) ([]string, []difference) {
	p.diverged = true
	for i, step := range steps {
		if p.diverged {
			if found := p.reset(); found != nil {
				return steps[:i], found
			}
		}
		var found []difference
		if strings.HasPrefix(step, "GET ") || strings.HasPrefix(step, "DNS ") {
			found = p.read(step)
		} else {
			found = p.change(step, watched[2+len(step)%(len(watched)-2)]) // the agent's own lists do not block
		}
		if found != nil {
			return steps[:i+1], found
		}
	}
	return nil, nil
}

func (p *pair) send(request string) (consul, rollcall response) {
	ctx, cancel := context.WithTimeout(p.t.Context(), startTimeout)
	defer cancel()
	return p.consul.send(ctx, request), p.rollcall.send(ctx, request)
}

// judge returns the differences that no rule accepts. If there are none, it notes the rules used.
func (p *pair) judge(request string, found []difference) (refused []difference) {
	var accepting []*rule
	for _, d := range found {
		d.write, d.request = p.write, request
		switch r := findRule(p.subject, d); {
		case r == nil:
			refused = append(refused, d)
		case r.diverges: // the other differences follow from this one
			needed.Store(r, true)
			p.diverged = true
			return nil
		default:
			accepting = append(accepting, r)
		}
	}
	if refused == nil {
		for _, r := range accepting {
			needed.Store(r, true)
		}
	}
	return refused
}

// poll calls try until it finds nothing or the time is up. Both catalogs follow their agents
// asynchronously.
func (p *pair) poll(try func() []difference) []difference {
	deadline := time.Now().Add(p.timeout)
	for pause := time.Millisecond; ; pause = min(2*pause, 100*time.Millisecond) {
		late := time.Now().After(deadline)
		if found := try(); found == nil || late {
			return found
		}
		time.Sleep(pause)
	}
}

func (p *pair) read(request string) []difference {
	return p.poll(func() []difference {
		a, b := p.send(request)
		found := compare("", a.fields, b.fields)
		if p.rollcall.agentDNS != "" && strings.HasPrefix(request, "DNS ") {
			b = (&side{dns: p.rollcall.agentDNS}).send(p.t.Context(), request)
			found = append(found, compare("", a.fields, b.fields)...)
		}
		return p.judge(request, found)
	})
}

// change sends a write and compares the states. A query that blocks on rollcall meanwhile must
// return if its index moves, and only then.
func (p *pair) change(step, blocked string) []difference {
	ctx, cancel := context.WithCancel(p.t.Context())
	defer cancel()
	earlier := p.seen[blocked][1]
	before, woke := earlier.index, make(chan response, 1)
	path, params, _ := strings.Cut(blocked, "?")
	blocking := fmt.Sprintf("%s?index=%d&%s", path, before, params)
	go func() { woke <- (&side{http: p.rollcall.http}).send(ctx, blocking) }()

	request, awaited, _ := strings.Cut(step, " until ")
	p.write = request
	a, b := p.send(request)
	if found := p.judge(request, compare("", a.fields, b.fields)); found != nil || p.diverged {
		return found
	}
	if awaited != "" {
		if err := p.await(p.consul, "GET health/state/any", awaited); err != nil {
			return []difference{{request: step, field: "error", consul: err.Error()}}
		}
	}
	if found := p.compareStates(); found != nil || p.diverged || p.seen[blocked][1].index == before && len(woke) == 0 {
		return found
	}
	if old, now := show(earlier.fields, "body"), show(p.seen[blocked][1].fields, "body"); old == "[]" && now == "[]" {
		return nil // services without instances share an index, which wakes no query
	}
	select {
	case r := <-woke:
		if r.index > before {
			return nil
		}
	case <-time.After(p.timeout):
	}
	return []difference{{request: blocked, field: "a blocking query gets the new index", consul: "true", rollcall: "false"}}
}

// idleIndex replaces "index" as the field of a difference while none of the earlier watched
// responses of Consul's catalog has changed.
const idleIndex = "idle index"

// compareStates compares the watched responses, and how their indexes have changed.
func (p *pair) compareStates() []difference {
	field := idleIndex
	for _, request := range watched {
		var a, b response
		found := p.poll(func() []difference {
			a, b = p.send(request)
			differences := compare("", a.fields, b.fields)
			if old, ok := p.seen[request]; ok && a.index > 0 {
				if x, y := describeIndex(old[0], a), describeIndex(old[1], b); x != y {
					differences = append(differences, difference{field: field, consul: x, rollcall: y})
				}
			}
			return p.judge(request, differences)
		})
		if found != nil || p.diverged {
			return found
		}
		if a.index > 0 && encode(p.seen[request][0].fields) != encode(a.fields) {
			field = "index"
		}
		p.seen[request] = [2]response{a, b}
	}
	return nil
}

func describeIndex(old, now response) string {
	switch same := encode(old.fields) == encode(now.fields); {
	case now.index < old.index:
		return "fell"
	case now.index == old.index && same:
		return "stayed"
	case now.index == old.index:
		return "missed a change"
	case same:
		return "moved needlessly"
	}
	return "moved"
}

// reset removes everything from both sides.
func (p *pair) reset() []difference {
	ctx := p.t.Context()
	for _, s := range []*side{p.consul, p.rollcall} {
		for _, kind := range []string{"service", "check"} {
			byID, _ := s.send(ctx, "GET agent/"+kind+"s").fields["body"].(object)
			for id := range byID {
				s.send(ctx, "PUT agent/"+kind+"/deregister/"+strings.ReplaceAll(id, " ", "%20"))
			}
		}
		s.send(ctx, "PUT agent/maintenance?enable=false")
		nodes, _ := s.send(ctx, "GET catalog/nodes").fields["body"].(list)
		for _, node := range nodes {
			if name := node.(object)["Node"]; name != nodeName {
				s.send(ctx, "PUT catalog/deregister < "+encode(object{"Node": name}))
			}
		}
		for _, id := range s.sessions {
			s.send(ctx, "PUT session/destroy/"+id)
		}
		s.sessions = nil
	}
	p.write, p.seen, p.diverged = "", map[string][2]response{}, false
	return p.compareStates()
}
