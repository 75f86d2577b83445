package query

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/cli/render"
	"github.com/rollcall/rollcall/internal/textfile"
)

// deliverFunc makes one try to hand an event to a hook. nil confirms the event.
type deliverFunc func(context.Context, *hookEvent) error

// deliverToCommand runs a command line of the user. Nothing of an event is ever put into it.
func deliverToCommand(line string, out, errOut io.Writer) deliverFunc {
	return func(ctx context.Context, e *hookEvent) error {
		var body bytes.Buffer
		if err := render.PrintJSON(&body, e); err != nil {
			return err
		}
		child, release := newHookProcess(ctx, line, e)
		defer release()
		child.Stdin, child.Stdout, child.Stderr = &body, out, errOut
		child.WaitDelay = time.Second // a process that it left in the background may hold the pipes
		err := child.Run()
		if child.ProcessState != nil && child.ProcessState.Success() {
			return nil // exit code 0 confirms, whatever became of the output
		}
		return fmt.Errorf("run the command: %w", err)
	}
}

// parsePostURL parses the value of --post. Its errors do not quote the URL, because the
// path, query or password of a webhook is its secret.
func parsePostURL(text string) (*url.URL, error) {
	if path, ok := strings.CutPrefix(text, "@"); ok {
		content, err := textfile.Read(path, maxHookRead)
		if err != nil {
			return nil, exit.Usagef("--post: %w", err)
		}
		text = string(content)
	}
	target, err := url.Parse(strings.TrimSpace(text))
	if err != nil || target.Hostname() == "" || target.Scheme != "http" && target.Scheme != "https" {
		return nil, exit.Usagef("--post: want a URL such as https://HOST/PATH, or @FILE with such a URL in the file")
	}
	return target, nil
}

// maxHookRead is how much is read of a state file, a file with a URL, or the answer to a post.
const maxHookRead = 64 << 10

// postRefusal is an answer whose status is not 2xx. The body is left out: it may quote the URL.
type postRefusal struct {
	host       string
	status     int
	retryAfter time.Duration
}

func (r *postRefusal) Error() string {
	return fmt.Sprintf("%s answered %d %s", r.host, r.status, http.StatusText(r.status))
}

// deliverToURL posts events. It shares nothing with the cluster's client, so the token cannot
// reach the URL. It uses no http.Client, which would quote the URL in errors, and would follow
// a redirect with a GET that has lost the event.
func deliverToURL(target *url.URL) deliverFunc {
	return func(ctx context.Context, e *hookEvent) error {
		var body bytes.Buffer
		if err := render.PrintJSON(&body, e); err != nil {
			return err
		}
		request, err := http.NewRequestWithContext(ctx, http.MethodPost, "", &body)
		if err != nil {
			return err
		}
		request.URL = target
		request.Header.Set("Content-Type", wire.TypeJSON)
		request.Header.Set("User-Agent", "rollcall")
		request.Header.Set("Idempotency-Key", fmt.Sprintf(`"%d-%s"`, e.Revision, e.Type))
		if target.User != nil {
			password, _ := target.User.Password()
			request.SetBasicAuth(target.User.Username(), password)
		}
		answer, err := http.DefaultTransport.RoundTrip(request)
		if err != nil {
			return fmt.Errorf("post to %s: %w", target.Host, err)
		}
		defer answer.Body.Close()
		_, _ = io.CopyN(io.Discard, answer.Body, maxHookRead) // so that the connection can be used again
		if answer.StatusCode/100 == 2 {
			return nil
		}
		seconds, _ := strconv.ParseUint(answer.Header.Get("Retry-After"), 10, 16) // 0 unless it is a number
		return &postRefusal{target.Host, answer.StatusCode, time.Duration(seconds) * time.Second}
	}
}
