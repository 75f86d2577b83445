package mail

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/lib/backoff"
)

// thinMailbox has 100 messages of 1 KB behind a link of 64 kbit/s.
type thinMailbox struct {
	expiresIn time.Duration // of the first message
	stallAt   int           // the first response stops after so many bytes; 0 for never
	end       func()        // called when a reader asks for more than there is
	pages     []int         // sizes in bytes
}

func (m *thinMailbox) RoundTrip(r *http.Request) (*http.Response, error) {
	after, _ := strconv.ParseUint(r.URL.Query().Get("after"), 10, 64)
	count, _ := strconv.Atoi(r.URL.Query().Get("limit"))
	if size, err := strconv.Atoi(r.Header.Get(wire.HeaderPageBytes)); err == nil {
		count = min(count, size/1100)
	}
	if after == 100 {
		m.end()
	}

	page := wire.MessagesPage{Next: min(after+uint64(count), 100)}
	for offset := after + 1; offset <= page.Next; offset++ {
		page.Messages = append(page.Messages, wire.Message{ID: fmt.Sprint("m", offset), Offset: offset, Body: bytes.Repeat([]byte("7"), 1000)})
	}
	if after == 0 {
		page.Messages[0].ExpiresInMS = m.expiresIn.Milliseconds()
	}
	data, _ := json.Marshal(page)
	m.pages = append(m.pages, len(data))

	body := &slowBody{r.Context(), data, len(data) - m.stallAt}
	if m.stallAt == 0 || len(m.pages) > 1 {
		body.stallAt = -1
	}
	return &http.Response{StatusCode: http.StatusOK, Request: r, Body: io.NopCloser(body), Header: http.Header{}}, nil
}

type slowBody struct {
	ctx     context.Context
	rest    []byte
	stallAt int // length of rest
}

func (b *slowBody) Read(p []byte) (int, error) {
	n := copy(p, b.rest)
	took := time.Duration(n) * time.Second / 8000
	if len(b.rest) <= b.stallAt {
		took = time.Hour
	}
	if err := backoff.Wait(b.ctx, took); err != nil {
		return 0, err
	}
	if b.rest = b.rest[n:]; len(b.rest) == 0 {
		return n, io.EOF
	}
	return n, nil
}

// recv returns how many messages the command prints.
func (m *thinMailbox) recv(t *testing.T, c *recvCommand, flags ...string) (printed int, err error) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		client, _ := clientsdk.New(clientsdk.Config{Transport: m})
		defer client.Close()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()

		var out bytes.Buffer
		cmd := newRecvCmd()
		cmd.SetContext(ctx)
		cmd.SetOut(&out)
		cmd.SetErr(io.Discard)
		if err := cmd.ParseFlags(flags); err != nil {
			t.Fatal(err)
		}

		m.end, c.limit = cancel, wire.DefaultLimit
		err = c.receiveMessages(cmd, &command.Client{Client: client}, []string{"web-1"})
		printed = strings.Count(out.String(), "\n") / 2
	})
	return printed, err
}

func TestRecvWaitsWhileBytesArrive(t *testing.T) {
	m := new(thinMailbox)
	if printed, err := m.recv(t, &recvCommand{}); printed != 100 || err != nil || len(m.pages) != 1 {
		t.Errorf("printed %d from pages of %v bytes: %v", printed, m.pages, err)
	}
}

func TestRecvGivesUpOnSilence(t *testing.T) {
	m := &thinMailbox{stallAt: 70_000}
	if printed, err := m.recv(t, &recvCommand{}); printed != 100 || err != nil || len(m.pages) != 2 {
		t.Errorf("printed %d from pages of %v bytes: %v", printed, m.pages, err)
	}
}

func TestRecvKeepsAnExplicitTimeout(t *testing.T) {
	if printed, err := new(thinMailbox).recv(t, &recvCommand{}, "--timeout=6s"); printed != 0 || !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("printed %d: %v", printed, err)
	}
}

func TestRecvSkipsAMessageThatExpiresOnTheLink(t *testing.T) {
	if printed, err := (&thinMailbox{expiresIn: 5 * time.Second}).recv(t, &recvCommand{}); printed != 99 || err != nil {
		t.Errorf("printed %d: %v", printed, err)
	}
}

func TestRecvFollowSizesPagesByTheLink(t *testing.T) {
	m := new(thinMailbox)
	if printed, err := m.recv(t, &recvCommand{follow: true}); printed != 100 || err != nil || len(m.pages) > 10 {
		t.Errorf("printed %d from pages of %v bytes: %v", printed, m.pages, err)
	}
	for _, size := range m.pages {
		if size > 17_000 {
			t.Errorf("a page of %d bytes", size)
		}
	}
}
