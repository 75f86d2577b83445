//go:build e2e && clients

package e2e_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/rollcall/rollcall/internal/tools/clustertest"
)

// consumer is a client of an integration.
type consumer struct {
	name string
	// list returns the ids of the instances of web that the client knows. No ids and no error
	// mean "nobody".
	list func() ([]string, error)
	// hidesFailure is set if the client prints the same for a time-out as for "nobody".
	hidesFailure bool
	// direct is set if the test itself asks one node, which may be down.
	direct bool
}

// startClients starts Debian's programs. variant is "" or "-secured".
func (s *site) startClients(variant string) (all []consumer, vmagentURL string) {
	config := "prometheus" + variant + ".yml"
	s.copySnippet(config)
	all, vmagentURL = s.startVMAgent("vmagent" + variant + ".yml")
	return append(all, s.startPrometheus(config), s.promtool(config), s.dig(), s.startHAProxy()), vmagentURL
}

type scrapeTarget struct {
	Labels struct{ Job, Instance string }
	Health string
}

// scrapeTargets asks Prometheus or vmagent for its targets.
func scrapeTargets(url string) ([]scrapeTarget, error) {
	var body struct {
		Data struct{ ActiveTargets []scrapeTarget }
	}
	if a := get(url, "/api/v1/targets", &body); !a.ok() {
		return nil, errors.New(a.String())
	}
	return body.Data.ActiveTargets, nil
}

func (s *site) scrapeJob(name, url, job string) consumer {
	return consumer{name: name, list: func() (ids []string, err error) {
		targets, err := scrapeTargets(url)
		for _, target := range targets {
			if target.Labels.Job == job {
				ids = append(ids, s.instanceAt(target.Labels.Instance))
			}
		}
		return ids, err
	}}
}

func (s *site) startPrometheus(config string) consumer {
	addr := clustertest.Addr(s.t)
	s.startDaemon("prometheus", "--config.file", config, "--web.listen-address", addr, "--storage.tsdb.path", "tsdb")
	return s.scrapeJob("Prometheus", "http://"+addr, "web")
}

func (s *site) promtool(config string) consumer {
	return consumer{name: "promtool", hidesFailure: true, list: func() (ids []string, err error) {
		var log strings.Builder
		cmd := s.isolate("promtool", "check", "service-discovery", "--timeout", "1s", config, "web")
		cmd.Stderr = &log
		out, err := cmd.Output()
		var targets []scrapeTarget
		if err = errors.Join(err, json.Unmarshal(out, &targets)); err != nil || len(targets) == 0 && strings.Contains(log.String(), "HTTP status") {
			return nil, errors.Join(err, errors.New(log.String()))
		}
		for _, target := range targets {
			ids = append(ids, target.Labels.Instance)
		}
		return ids, nil
	}}
}

var vmagentJob = regexp.MustCompile(`job_name: (\w+) # with (\S+)`)

// startVMAgent starts vmagent with the flags that the snippet's comments name.
func (s *site) startVMAgent(config string) (jobs []consumer, url string) {
	storage := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	s.t.Cleanup(storage.Close)
	addr := clustertest.Addr(s.t)
	program := []string{
		"vmagent", "-promscrape.config", config, "-httpListenAddr", addr,
		"-remoteWrite.url", storage.URL, "-remoteWrite.tmpDataPath", "queue",
	}
	text := s.copySnippet(config)
	for _, m := range vmagentJob.FindAllStringSubmatch(text, -1) {
		jobs = append(jobs, s.scrapeJob("vmagent "+m[1], "http://"+addr, m[1]))
		program = append(program, m[2])
	}
	if len(jobs) != strings.Count(text, "job_name") {
		s.t.Fatalf("each job of %s must match %s", config, vmagentJob)
	}
	s.startDaemon(program...)
	return jobs, "http://" + addr
}

var (
	digAnswered = regexp.MustCompile(`status: (NOERROR|NXDOMAIN)`)
	digPort     = regexp.MustCompile(`SRV\s+\d+ \d+ (\d+) `)
)

func (s *site) dig() consumer {
	program := strings.Fields(s.copySnippet("dig.sh"))
	return consumer{name: "dig", list: func() (ids []string, err error) {
		out, err := s.isolate(program...).CombinedOutput()
		if !digAnswered.Match(out) {
			return nil, errors.Join(err, errors.New(string(out)))
		}
		for _, m := range digPort.FindAllStringSubmatch(string(out), -1) {
			ids = append(ids, s.instanceAt(m[1]))
		}
		return ids, nil
	}}
}

// startHAProxy returns a consumer that lists the instances that requests reach through HAProxy.
// It queries the nodes over UDP, as a machine without an agent does. tests/recipes runs it with an agent.
func (s *site) startHAProxy() consumer {
	var nameServers string
	for _, p := range s.cluster {
		nameServers += fmt.Sprintf("nameserver %s %s:53\n", p.id, p.host())
	}
	s.writeFile("haproxy.cfg", strings.NewReplacer(
		"nameserver n1 tcp@127.0.0.1:53", nameServers, "65535", "8192", "service.consul", "service.rollcall",
	).Replace(s.copySnippet("haproxy.cfg")))
	s.startDaemon("haproxy", "-db", "-n", "100", "-f", "haproxy.cfg")
	return consumer{name: "HAProxy", list: func() (ids []string, err error) {
		for range 9 { // three rounds over all instances
			res, err := web.Get("http://" + s.proxy)
			if err != nil {
				return nil, err
			}
			res.Body.Close()
			if res.StatusCode != http.StatusOK {
				return nil, nil
			}
			ids = append(ids, res.Header.Get("Instance"))
		}
		return ids, nil
	}}
}

// directConsumers ask each integration of one node. They notice a wrong answer that falls
// between two polls of a real client.
func (s *site) directConsumers(p *process, header http.Header) map[string]consumer {
	consul := strings.Replace(p.endpoint(), p.http, s.consulAddr(p), 1)
	all := make(map[string]consumer)
	for name, list := range map[string]func() ([]string, error){
		"Prometheus":     s.listByHTTP(p.endpoint()+"/v1/sd/prometheus?service=web", header),
		"Traefik":        s.listByHTTP(p.endpoint()+"/v1/sd/traefik?service=web", header),
		"Consul health":  s.listByHTTP(consul+"/v1/health/service/web?stale", header),
		"Consul catalog": s.listByHTTP(consul+"/v1/catalog/service/web?stale", header),
		"DNS by UDP":     s.listByDNS(p, "udp", "web.service.rollcall."),
		"DNS by TCP":     s.listByDNS(p, "tcp", "web.service.rollcall."),
	} {
		all[name] = consumer{name: name + " at " + p.id, list: list, direct: true}
	}
	return all
}

var listedPort = regexp.MustCompile(`(?:127\.0\.0\.1:|Port":)(\d+)`)

// listByHTTP returns a list function whose error for a refusal is the status code.
func (s *site) listByHTTP(url string, header http.Header) func() ([]string, error) {
	return func() (ids []string, err error) {
		req, err := http.NewRequestWithContext(s.t.Context(), "GET", url, nil)
		if err != nil {
			return nil, err
		}
		req.Header = header
		res, err := web.Do(req)
		if err != nil {
			return nil, err
		}
		defer res.Body.Close()
		body, err := io.ReadAll(res.Body)
		if res.StatusCode != http.StatusOK {
			return nil, errors.New(strconv.Itoa(res.StatusCode))
		}
		for _, m := range listedPort.FindAllStringSubmatch(string(body), -1) {
			if m[1] != "0" {
				ids = append(ids, s.instanceAt(m[1]))
			}
		}
		return ids, err
	}
}

// listByDNS returns a list function whose error for a refusal is the response code.
func (s *site) listByDNS(p *process, network, name string) func() ([]string, error) {
	return func() (ids []string, err error) {
		client := dns.Client{Net: network, Timeout: 5 * time.Second}
		reply, _, err := client.Exchange(new(dns.Msg).SetQuestion(name, dns.TypeSRV), p.host()+":53")
		if err != nil {
			return nil, err
		}
		if reply.Rcode != dns.RcodeSuccess && reply.Rcode != dns.RcodeNameError {
			return nil, errors.New(dns.RcodeToString[reply.Rcode])
		}
		for _, record := range reply.Answer {
			ids = append(ids, s.instanceAt(strconv.Itoa(int(record.(*dns.SRV).Port))))
		}
		return ids, nil
	}
}

// describe returns the sorted ids that the client knows, "nobody", or "error: " and its error.
func (c consumer) describe() string {
	ids, err := c.list()
	switch {
	case err != nil:
		return "error: " + err.Error()
	case len(ids) == 0:
		return "nobody"
	}
	slices.Sort(ids)
	return strings.Join(slices.Compact(ids), " ")
}

func (c consumer) mayHaveFailed(description string) bool {
	return strings.HasPrefix(description, "error: ") || c.hidesFailure && description == "nobody"
}

// survey polls consumers side by side until the test ends.
type survey struct {
	t         *testing.T
	consumers []consumer

	mu       sync.Mutex        // protects the fields below
	latest   map[string]string // the last description of each consumer
	required string            // the id that every list must have, if any
	since    time.Time         // when required was set
}

func startSurvey(t *testing.T, consumers []consumer) *survey {
	v := &survey{t: t, consumers: consumers, latest: make(map[string]string)}
	var polling sync.WaitGroup
	t.Cleanup(polling.Wait)
	for _, c := range consumers {
		polling.Go(func() {
			for ; t.Context().Err() == nil; pass(t.Context(), 100*time.Millisecond) {
				v.poll(c)
			}
		})
	}
	return v
}

func (v *survey) poll(c consumer) {
	asked := time.Now()
	got := c.describe()
	v.mu.Lock()
	defer v.mu.Unlock()
	if !c.mayHaveFailed(got) && asked.After(v.since) && !strings.Contains(got, v.required) {
		v.t.Errorf("%s lists %s while %s is alive", c.name, got, v.required)
	}
	v.latest[c.name] = got
}

// require fails the test whenever a later list lacks this id. An empty id ends the check.
func (v *survey) require(id string) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.required, v.since = id, time.Now()
}

// await waits until each real client lists exactly want, and logs how long each took.
func (v *survey) await(step, want string) {
	v.t.Helper()
	started := time.Now()
	var times []string
	waiting := slices.DeleteFunc(slices.Clone(v.consumers), func(c consumer) bool { return c.direct })
	defer func() {
		v.t.Helper()
		v.mu.Lock()
		defer v.mu.Unlock()
		v.t.Logf("%s: %s", step, strings.Join(times, ", "))
		for _, c := range waiting {
			v.t.Logf("%s still lists %s", c.name, v.latest[c.name])
		}
	}()
	eventually(v.t, 40*time.Second, "every client lists "+want, func() bool {
		v.mu.Lock()
		defer v.mu.Unlock()
		waiting = slices.DeleteFunc(waiting, func(c consumer) bool {
			knows := v.latest[c.name] == want
			if knows {
				times = append(times, fmt.Sprintf("%s %.1f s", c.name, time.Since(started).Seconds()))
			}
			return knows
		})
		return len(waiting) == 0
	})
}
