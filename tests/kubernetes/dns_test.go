//go:build deploy && linux

package kubernetes_test

import (
	"context"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/rollcall/rollcall/internal/tools/lab"
)

const (
	clusterDomain = "k8s.example" // not the chart's default
	dnsAddr       = lab.Caller + ":53"
	dnsReloadTime = 500 * time.Millisecond
	dnsStaleTime  = 2 * time.Second
)

// clusterDNS serves the names of services and pods from the EndpointSlices. As from the cache of
// CoreDNS, the name of a replaced pod has the old address at first. There is no kube-proxy, so the
// name of every service stands for its ready endpoints.
type clusterDNS struct {
	api *controlPlane

	mu       sync.Mutex
	services map[string][]string
	pods     map[string]podRecord
	loadedAt time.Time
}

type podRecord struct {
	current, previous []string
	changedAt         time.Time
}

// startDNS starts the server, and makes this process use it.
func startDNS(t *testing.T, api *controlPlane) {
	conn, err := net.ListenPacket("udp", dnsAddr)
	must(t, err)
	var serving sync.WaitGroup
	serving.Go(func() { _ = dns.ActivateAndServe(nil, conn, &clusterDNS{api: api, pods: map[string]podRecord{}}) }) // fails when conn is closed
	t.Cleanup(func() { conn.Close(); serving.Wait() })
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "udp", dnsAddr)
	}}
}

func (d *clusterDNS) ServeDNS(w dns.ResponseWriter, query *dns.Msg) {
	question, response := query.Question[0], new(dns.Msg).SetReply(query)
	response.Authoritative, response.Compress = true, true
	addresses := d.lookUp(question.Name)
	if len(addresses) == 0 {
		response.Rcode = dns.RcodeNameError
	}
	for _, address := range addresses {
		if question.Qtype == dns.TypeA {
			response.Answer = append(response.Answer, &dns.A{
				Hdr: dns.RR_Header{Name: question.Name, Rrtype: dns.TypeA, Class: dns.ClassINET}, A: net.ParseIP(address),
			})
		}
	}
	_ = w.WriteMsg(response) // the client asks again
}

func (d *clusterDNS) lookUp(name string) []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	if time.Since(d.loadedAt) > dnsReloadTime {
		d.load()
	}
	switch record, isPod := d.pods[name]; {
	case !isPod:
		return d.services[name]
	case record.previous != nil && time.Since(record.changedAt) < dnsStaleTime:
		return record.previous
	default:
		return record.current
	}
}

func (d *clusterDNS) load() {
	var list struct {
		Items []struct {
			Metadata  metadata
			Endpoints []struct {
				Addresses  []string
				Hostname   string
				Conditions struct{ Ready bool }
			}
		}
	}
	if d.api.get("/apis/discovery.k8s.io/v1/endpointslices", &list) != nil {
		return // the next query tries again
	}
	d.services, d.loadedAt = map[string][]string{}, time.Now()
	for _, slice := range list.Items {
		service := slice.Metadata.Labels["kubernetes.io/service-name"] + "." + slice.Metadata.Namespace + ".svc." + clusterDomain + "."
		for _, endpoint := range slice.Endpoints {
			if !endpoint.Conditions.Ready {
				continue
			}
			d.services[service] = append(d.services[service], endpoint.Addresses...)
			if name := endpoint.Hostname + "." + service; endpoint.Hostname != "" && !slices.Equal(d.pods[name].current, endpoint.Addresses) {
				d.pods[name] = podRecord{endpoint.Addresses, d.pods[name].current, d.loadedAt}
			}
		}
	}
}
