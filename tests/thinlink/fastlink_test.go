//go:build deploy && linux

package thinlink_test

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/clientsdk/admin"
	"github.com/rollcall/rollcall/internal/localcluster"
	"github.com/rollcall/rollcall/internal/tools/clustertest"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

// BenchmarkFastLink measures the clients where flow control is not needed. Each device drains a backlog
// on loopback. The time includes the device's start.
func BenchmarkFastLink(b *testing.B) {
	for _, d := range findDevices(b) {
		b.Run("device="+d.name, func(b *testing.B) {
			var took time.Duration
			for b.Loop() {
				took += drainOnLoopback(b, d)
			}
			b.ReportMetric(float64(b.N*fastBacklog)/took.Seconds(), "messages/s")
			b.ReportMetric(0, "ns/op")
		})
	}
}

const fastBacklog, fastSenders = 8000, 100

func drainOnLoopback(b *testing.B, d device) time.Duration {
	b.Helper()
	cluster := clustertest.New(b, localcluster.Config{Binary: rollcall, Size: 1}).Start()
	defer cluster.Close()
	must(b, cluster.WaitReady(b.Context()))
	operator, err := clientsdk.New(clientsdk.Config{Endpoints: cluster.Endpoints(), Session: true})
	must(b, err)
	defer operator.Close()

	var senders sync.WaitGroup
	for range fastSenders {
		senders.Go(func() {
			for range fastBacklog / fastSenders {
				if _, err := operator.Send(b.Context(), valve, clientsdk.Message{Body: strings.Repeat(".", 1000)}); err != nil {
					b.Error(err)
				}
			}
		})
	}
	senders.Wait()

	defer clustertest.StartProcess(b, "device", d.prepare(cluster.Endpoints(), "default")).Kill()
	return testenv.Retry(b, timeout, func() error {
		box, err := admin.New(operator).Mailbox(b.Context(), valve)
		if err == nil && box.Pending > 0 {
			return fmt.Errorf("%d commands wait", box.Pending)
		}
		return err
	})
}
