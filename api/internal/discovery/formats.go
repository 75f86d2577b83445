package discovery

import (
	"context"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/rollcall/rollcall/api/internal/codec"
	"github.com/rollcall/rollcall/api/internal/exchange"
	"github.com/rollcall/rollcall/api/internal/params"
	"github.com/rollcall/rollcall/api/internal/render"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/query"
)

// targetOf returns host:port of a lease, or false if nobody can connect to it. An address is
// free text, so only IP addresses and host names pass: other text could add a user, a path or
// a query to the URL that is made of it.
func targetOf(spec *lease.Spec) (string, bool) {
	host, _ := wire.SplitAddress(spec.Address, spec.Port)
	if host == "" || spec.Port == 0 {
		return "", false
	}
	if ip, err := netip.ParseAddr(host); err == nil {
		// A zone has no meaning on another machine, and 0.0.0.0 leads to the reader's own.
		return netip.AddrPortFrom(ip.Unmap(), spec.Port).String(), ip.Zone() == "" && !ip.Unmap().IsUnspecified()
	}
	isHostName := params.NameAlphabet.ContainsOnly(host) && host[0] != '.' && !strings.Contains(host, "..")
	return net.JoinHostPort(host, strconv.Itoa(int(spec.Port))), isHostName
}

// GetPrometheusTargets answers the HTTP service discovery of Prometheus.
func (s *Server) GetPrometheusTargets(ctx context.Context, r *exchange.Request) (exchange.Response, error) {
	return s.answerTargets(ctx, r, targetQuery(r), &prometheusFormat{body: []byte{'['}})
}

// prometheusFormat encodes one target group for each lease.
type prometheusFormat struct {
	body   []byte
	groups int
}

// labelPrefix begins every label, so that no lease can set one that steers a scrape.
const labelPrefix = "__meta_rollcall_"

func (f *prometheusFormat) addLease(row *query.Row, spec *lease.Spec) int {
	target, ok := targetOf(spec)
	if !ok {
		return len(f.body)
	}
	f.body = render.AppendString(append(codec.AppendComma(f.body, f.groups), `{"targets":[`...), target)
	f.body = render.AppendString(append(f.body, `],"labels":{"`+labelPrefix+`ns":`...), row.NS)
	f.addLabel("service", row.Service)
	f.addLabel("id", row.ID())
	f.addLabel("state", row.State.String())
	f.addLabel("address", spec.Address)
	f.addLabel("port", strconv.Itoa(int(spec.Port)))
	f.addLabel("tags", joinTags(spec.Tags))
	for i, name := range metaLabelNames(spec.Meta) {
		f.addLabel("meta_"+name, spec.Meta[i].Value)
	}
	f.body = append(f.body, "}}"...)
	f.groups++
	return len(f.body)
}

func (f *prometheusFormat) addLabel(name, value string) {
	f.body = append(append(f.body, `,"`+labelPrefix...), name...)
	f.body = render.AppendString(append(f.body, `":`...), value)
}

func (f *prometheusFormat) finishList() ([]byte, bool) {
	return append(f.body, "]\n"...), f.groups == 0
}

// tagEscapes keeps a tag with a comma from passing for two tags.
var tagEscapes = strings.NewReplacer("%", "%25", ",", "%2C")

// joinTags puts a comma on both sides of each tag, so that .*,TAG,.* finds any of them.
func joinTags(tags []string) string {
	if len(tags) == 0 {
		return ""
	}
	text := []byte{','}
	for _, tag := range tags {
		text = append(append(text, tagEscapes.Replace(tag)...), ',')
	}
	return string(text)
}

// metaLabelNames returns a different name of [A-Za-z0-9_] for each key. When keys would get
// the same name, the key that needs no change has it, or else the first. The others get _2,
// _3 and so on, but never the name of another key.
func metaLabelNames(meta []lease.Pair) []string {
	names := make([]string, len(meta))
	owners := make(map[string]int, len(meta))
	for i, p := range meta {
		names[i] = strings.Map(toLabelRune, p.Key)
		if _, taken := owners[names[i]]; !taken || names[i] == p.Key {
			owners[names[i]] = i
		}
	}
	for i, name := range names {
		for number := 2; owners[names[i]] != i; number++ {
			names[i] = name + "_" + strconv.Itoa(number)
			if _, taken := owners[names[i]]; !taken {
				owners[names[i]] = i
			}
		}
	}
	return names
}

func toLabelRune(r rune) rune {
	if 'a' <= r && r <= 'z' || 'A' <= r && r <= 'Z' || '0' <= r && r <= '9' {
		return r
	}
	return '_'
}

// GetTraefikServices answers the HTTP provider of Traefik.
func (s *Server) GetTraefikServices(ctx context.Context, r *exchange.Request) (exchange.Response, error) {
	q := targetQuery(r)
	f := &traefikFormat{services: make(map[string]traefikService), statesChosen: len(q.States) > 0}
	if q.Service != "" {
		f.services[q.Service] = traefikService{} // its routers then answer 503 instead of 404
	}
	return s.answerTargets(ctx, r, q, f)
}

// traefikFormat encodes a dynamic configuration with one load balancer for each service.
type traefikFormat struct {
	services     map[string]traefikService
	statesChosen bool // the query names the states that get requests
	size         int
}

// traefikService has the URLs of a service.
type traefikService struct {
	ready []string
	held  []string // get requests only if none is ready
}

const (
	traefikServiceBegin = `:{"loadBalancer":{"servers":[`
	traefikServerBegin  = `{"url":`
)

func (f *traefikFormat) addLease(row *query.Row, spec *lease.Spec) int {
	target, ok := targetOf(spec)
	if !ok || row.Service == "" {
		return f.size
	}
	url := schemeOf(spec) + "://" + target
	service, known := f.services[row.Service]
	if !known {
		f.size += len(row.Service) + len(traefikServiceBegin)
	}
	switch {
	case f.statesChosen || row.State == lease.Alive:
		service.ready = append(service.ready, url)
	case row.State == lease.Held && row.Resumes != lease.Draining:
		service.held = append(service.held, url)
	}
	f.services[row.Service] = service
	f.size += len(traefikServerBegin) + len(url)
	return f.size
}

// schemeOf returns the meta value scheme if Traefik knows it, otherwise http.
func schemeOf(spec *lease.Spec) string {
	for _, p := range spec.Meta {
		if p.Key == "scheme" && (p.Value == "https" || p.Value == "h2c") {
			return p.Value
		}
	}
	return "http"
}

// finishList never writes an empty object inside the configuration: Traefik would reject all
// of it and keep its dead servers. It accepts {} as the whole, and an empty list of servers.
func (f *traefikFormat) finishList() (body []byte, empty bool) {
	if len(f.services) == 0 {
		return []byte("{}\n"), true
	}
	body, empty = []byte(`{"http":{"services":{`), true
	for i, name := range slices.Sorted(maps.Keys(f.services)) {
		body = append(render.AppendString(codec.AppendComma(body, i), name), traefikServiceBegin...)
		for j, url := range f.services[name].serverURLs() {
			body = append(render.AppendString(append(codec.AppendComma(body, j), traefikServerBegin...), url), '}')
			empty = false
		}
		body = append(body, "]}}"...)
	}
	return append(body, "}}}\n"...), empty
}

// serverURLs returns the URLs that get requests, sorted, each once.
func (s traefikService) serverURLs() []string {
	urls := s.ready
	if len(urls) == 0 {
		urls = s.held
	}
	slices.Sort(urls)
	return slices.Compact(urls)
}
