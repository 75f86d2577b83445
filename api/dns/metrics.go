package dns

import (
	"time"

	"github.com/miekg/dns"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

type metrics struct {
	queries            *prometheus.CounterVec
	durations          prometheus.Histogram
	truncated, evicted prometheus.Counter
	connections        prometheus.Gauge
}

func newMetrics(registerer prometheus.Registerer) *metrics {
	factory := promauto.With(registerer)
	return &metrics{
		queries: factory.NewCounterVec(prometheus.CounterOpts{
			Name: "rollcall_dns_queries_total",
			Help: "DNS queries served, by transport (udp or tcp), type (A, AAAA, SRV, SOA, NS, ANY or other) and response code.",
		}, []string{"transport", "type", "code"}),
		durations: factory.NewHistogram(prometheus.HistogramOpts{
			Name:    "rollcall_dns_query_duration_seconds",
			Help:    "From the decoding of a DNS query to its encoded response.",
			Buckets: prometheus.ExponentialBuckets(16e-6, 4, 9),
		}),
		truncated: factory.NewCounter(prometheus.CounterOpts{
			Name: "rollcall_dns_truncated_total",
			Help: "DNS responses that did not fit into a UDP packet and were sent with the TC flag.",
		}),
		connections: factory.NewGauge(prometheus.GaugeOpts{
			Name: "rollcall_dns_connections",
			Help: "TCP connections of the DNS server that are open now.",
		}),
		evicted: factory.NewCounter(prometheus.CounterOpts{
			Name: "rollcall_dns_connections_evicted_total",
			Help: "TCP connections that the DNS server closed to admit a new one.",
		}),
	}
}

func (m *metrics) countAnswer(reply *dns.Msg, over transport, took time.Duration) {
	qtype := "other"
	if len(reply.Question) > 0 {
		switch t := reply.Question[0].Qtype; t {
		case dns.TypeA, dns.TypeAAAA, dns.TypeSRV, dns.TypeSOA, dns.TypeNS, dns.TypeANY:
			qtype = dns.TypeToString[t]
		}
	}
	code := dns.RcodeToString[reply.Rcode]
	if reply.Rcode == dns.RcodeBadVers { // shares its number with BADSIG
		code = "BADVERS"
	}
	m.queries.WithLabelValues(string(over), qtype, code).Inc()
	m.durations.Observe(took.Seconds())
	if reply.Truncated {
		m.truncated.Inc()
	}
}
