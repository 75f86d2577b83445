package bench

import (
	"fmt"
	"io"
	"time"

	"github.com/schollz/progressbar/v3"

	"github.com/rollcall/rollcall/internal/loadgen"
)

// lineInterval is how often progress is printed as a line if there is no terminal.
const lineInterval = 2 * time.Second

// progress prints the progress of a run: as a bar on a terminal, elsewhere as a line
// every lineInterval. The driver calls update from one goroutine.
type progress struct {
	w        io.Writer
	terminal bool

	phase string
	bar   *progressbar.ProgressBar
	last  time.Duration // how old the phase was when the last line was printed
	whole bool          // the line for the end of the phase was printed
}

func newProgress(w io.Writer, terminal bool) *progress { return &progress{w: w, terminal: terminal} }

func (p *progress) update(now loadgen.Progress) {
	if now.Phase != p.phase {
		p.finish()
		p.phase, p.last, p.whole = now.Phase, 0, false
	}
	if p.terminal {
		p.drawBar(now)
		return
	}
	whole := now.Total > 0 && now.Done == now.Total
	if whole && !p.whole || now.Elapsed-p.last >= lineInterval {
		p.last, p.whole = now.Elapsed, whole
		fmt.Fprintln(p.w, progressLine(now))
	}
}

func (p *progress) drawBar(now loadgen.Progress) {
	if p.bar == nil {
		p.bar = progressbar.NewOptions64(100,
			progressbar.OptionSetWriter(p.w), progressbar.OptionSetWidth(30), progressbar.OptionSetPredictTime(false),
			progressbar.OptionSetElapsedTime(false), progressbar.OptionClearOnFinish())
	}
	p.bar.Describe(progressLine(now))
	_ = p.bar.Set(progressPercent(now)) // an error could only be printed on the same terminal
}

// finish removes the bar, so that the next output begins on a line of its own.
func (p *progress) finish() {
	if p.bar != nil {
		_ = p.bar.Finish()
		p.bar = nil
	}
}

func progressPercent(now loadgen.Progress) int {
	done := 0.0
	switch {
	case now.Total > 0:
		done = float64(now.Done) / float64(now.Total)
	case now.Of > 0:
		done = float64(now.Elapsed) / float64(now.Of)
	}
	return int(100 * min(max(done, 0), 0.99)) // 100 % would end the bar before the phase has ended
}

func progressLine(now loadgen.Progress) string {
	rate := 0.0
	if now.Elapsed > 0 {
		rate = float64(now.Done) / now.Elapsed.Seconds()
	}
	of := fmt.Sprintf("%.0f of %.0f s", now.Elapsed.Seconds(), now.Of.Seconds())
	if now.Total > 0 {
		of = fmt.Sprintf("%d of %d", now.Done, now.Total)
	}
	line := fmt.Sprintf("%-8s  %s, %.0f/s", now.Phase, of, rate)
	if now.Held > 0 {
		line = fmt.Sprintf("%-8s  %s, %d held", now.Phase, of, now.Held)
	}
	if now.Failed > 0 {
		line += fmt.Sprintf(", %d errors", now.Failed)
	}
	return line
}
