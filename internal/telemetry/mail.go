package telemetry

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/mail"
)

var (
	mailMessages = describe("mail_messages", "Pending messages in all mailboxes.")
	mailBytes    = describe("mail_bytes", "Bytes that count against rollcall_mail_limit_bytes: the bodies of pending messages and dead letters, and their overhead.")
	mailLimit    = describe("mail_limit_bytes", "Capacity of all mailboxes together, as set by the leader.")
	deadLetters  = describe("dead_letters", "Dead letters in all mailboxes.")
	mailExpired  = describe("mail_expired_total", "Messages whose TTL ran out before a reader acknowledged them, including those that became dead letters. All nodes report the same count.")
)

// Mail is a collector of the totals of all mailboxes.
type Mail View

// Describe implements prometheus.Collector.
func (Mail) Describe(ch chan<- *prometheus.Desc) {
	send(ch, mailMessages, mailBytes, mailLimit, deadLetters, mailExpired)
}

// Collect implements prometheus.Collector.
func (view Mail) Collect(ch chan<- prometheus.Metric) {
	var t mail.Totals
	view(func(r *registry.Replica, _ time.Duration) { t = r.Mail().Totals() })
	ch <- gauge(mailMessages, t.Pending)
	ch <- gauge(mailBytes, t.Bytes)
	ch <- gauge(mailLimit, t.LimitBytes)
	ch <- gauge(deadLetters, t.Dead)
	ch <- prometheus.MustNewConstMetric(mailExpired, prometheus.CounterValue, float64(t.Expired))
}
