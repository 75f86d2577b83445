package transport

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"runtime"
	"strconv"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/transfer"
)

// errStalled ends a bulk read whose node has sent nothing for the time that a whole try may take.
var errStalled = fmt.Errorf("%w", context.DeadlineExceeded)

// progress follows the response to one try. A nil progress follows nothing.
type progress struct {
	node    *Node
	bulk    *transfer.Request // nil for an ordinary call
	silence time.Duration
	alarm   *time.Timer // cancels the try after silence; nil if the try has a deadline
}

// limitTry returns the context of one try. It ends after the call's limit, which for a bulk read
// starts over whenever bytes arrive.
func (n *Node) limitTry(ctx context.Context, k *Call) (context.Context, *progress, context.CancelFunc) {
	var p *progress
	limit := n.client.limitOf(*k)
	if k.Method == http.MethodGet {
		p = &progress{node: n, bulk: transfer.From(ctx), silence: limit}
	}
	if p == nil || p.bulk == nil || p.bulk.Deadline {
		ctx, cancel := context.WithTimeout(ctx, limit)
		return ctx, p, cancel
	}

	ctx, cancel := context.WithCancelCause(ctx)
	p.alarm = time.AfterFunc(limit, func() { cancel(errStalled) })
	return ctx, p, func() { p.alarm.Stop(); cancel(nil) }
}

// limitPage asks the node for a page of the size that the reader wants.
func (p *progress) limitPage(header http.Header) {
	if p != nil && p.bulk != nil && p.bulk.PageBytes > 0 && runtime.GOOS != "js" { // the CORS policy of older nodes does not allow it
		header.Set(wire.HeaderPageBytes, strconv.Itoa(p.bulk.PageBytes))
	}
}

// readAll reads the body of a response whose header has just arrived.
func (p *progress) readAll(body io.Reader) ([]byte, error) {
	if p == nil {
		return io.ReadAll(body)
	}

	responded := time.Now()
	p.restartAlarm()
	data, err := io.ReadAll(&transfer.Reader{From: body, OnProgress: func([]byte) {
		p.restartAlarm()
		p.node.noteArriving(responded)
	}})

	if p.bulk != nil {
		p.bulk.Bytes, p.bulk.Responded = len(data), responded
	}
	return data, err
}

func (p *progress) restartAlarm() {
	if p.alarm != nil {
		p.alarm.Reset(p.silence)
	}
}
