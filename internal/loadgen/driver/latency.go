package driver

import (
	"slices"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// A histogram holds latencies from 1 µs to an hour with an error of 1 %. With
// these limits it takes 27 kB. One more digit of precision would take 190 kB, and
// the histograms of 512 connections would then push the servers under test out of
// the CPU's cache.
const (
	lowestMicros  = 1
	highestMicros = 3_600_000_000
	digits        = 2
)

// Histogram counts latencies in microseconds.
type Histogram = hdrhistogram.Histogram

// NewHistogram returns an empty histogram.
func NewHistogram() *Histogram {
	return hdrhistogram.New(lowestMicros, highestMicros, digits)
}

// Record counts one latency. A latency outside the limits of the histogram is
// counted at the nearest limit.
func Record(h *Histogram, took time.Duration) {
	_ = h.RecordValue(min(max(took.Microseconds(), lowestMicros), highestMicros)) // RecordValue fails only outside the limits
}

// Latency is a distribution of latencies in milliseconds, with an error of 1 %.
type Latency struct {
	P50  float64 `json:"p50"`
	P99  float64 `json:"p99"`
	P999 float64 `json:"p999"`
	Max  float64 `json:"max"`

	P90   float64 `json:"p90"`
	P9999 float64 `json:"p9999"`
}

// LatencyOf reads the percentiles of a histogram. They are 0 if it is empty.
func LatencyOf(h *Histogram) Latency {
	if h.TotalCount() == 0 {
		return Latency{}
	}
	ms := func(percentile float64) float64 { return float64(h.ValueAtPercentile(percentile)) / 1000 }
	return Latency{
		P50: ms(50), P90: ms(90), P99: ms(99), P999: ms(99.9), P9999: ms(99.99), Max: float64(h.Max()) / 1000,
	}
}

// Bin counts the requests that took at most UpToMS milliseconds, and longer than
// the limit of the previous bin.
type Bin struct {
	UpToMS float64 `json:"up_to_ms"`
	Count  int64   `json:"count"`
}

// BinsOf sorts the latencies of a histogram into bins whose limits are powers of
// two in µs, from the first bin with a request to the last.
func BinsOf(h *Histogram) []Bin {
	bars := slices.DeleteFunc(h.Distribution(), func(bar hdrhistogram.Bar) bool { return bar.Count == 0 })
	bins := []Bin{}
	for limit := int64(1); len(bars) > 0; limit *= 2 {
		bin := Bin{UpToMS: float64(limit) / 1000}
		for ; len(bars) > 0 && bars[0].To <= limit; bars = bars[1:] {
			bin.Count += bars[0].Count
		}
		if bin.Count > 0 || len(bins) > 0 {
			bins = append(bins, bin)
		}
	}
	return bins
}
