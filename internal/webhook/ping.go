package webhook

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
)

// Ping makes one attempt to tell a monitor that the sender is alive. For a URL with a UUID, healthchecks.io responds
// with 200 even if it drops the ping, and says so only in the body.
func (t *Target) Ping(ctx context.Context) error {
	body, err := t.post(ctx, nil, nil, nil)
	if err != nil {
		return err
	}

	switch reason := string(bytes.TrimSpace(body)); reason {
	case "OK (not found)":
		const cure = "the ping was dropped: give rollcall the URL of a check that exists"
		return &Refusal{Host: t.URL.Host, Status: http.StatusOK, Reason: "not found", loss: loss{cure: cure}}
	case "OK (rate limited)":
		return fmt.Errorf("%s responded with 200 %s, and dropped the ping: raise the receiver's every", t.URL.Host, reason)
	}
	return nil
}
