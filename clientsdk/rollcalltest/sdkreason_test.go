package rollcalltest_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/clientsdk/rollcalltest"
	"github.com/rollcall/rollcall/internal/sdk/probing"
)

const (
	password = "swordfish"
	// compileSite matches the end of the reason for a panic of compilePassword.
	compileSite = `panic in rollcalltest_test\.compilePassword \(sdkreason_test\.go:\d+\)$`
)

// compilePassword panics in the standard library, with a value that quotes the password.
func compilePassword(context.Context) error {
	regexp.MustCompile(strings.Repeat("("+password, 2))
	return nil
}

// offline is a transport that sends nothing.
type offline struct{}

func (offline) RoundTrip(*http.Request) (*http.Response, error) { return nil, errors.New("offline") }

func postOffline(target string) error {
	res, err := (&http.Client{Transport: offline{}}).Post(target, "", nil) //nolint:noctx // it never waits
	if err == nil {
		return res.Body.Close()
	}
	return err
}

// nackReason returns the reason with which a message comes again after fail has handled it.
func nackReason(t *testing.T, c *clientsdk.Client, fail func(context.Context) error) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	lease := keep(t, c, clientsdk.Registration{})
	must(c.Send(ctx, lease.ID(), clientsdk.Message{Body: 1}))(t)

	var reason string
	_ = c.Inbox(ctx, lease, clientsdk.InboxConfig{}, func(ctx context.Context, m clientsdk.Received) error {
		if m.Attempts == 0 {
			return fail(ctx)
		}
		reason = m.Reason
		cancel()
		return nil
	})
	return reason
}

func TestReasonsLeaveOutTheSecretsOfURLErrors(t *testing.T) {
	c := rollcalltest.New(t).Client()
	_, badPort := url.Parse(fmt.Sprintf("postgres://app:%s/x@db/shop", password))
	_, noScheme := url.Parse(fmt.Sprintf("192.0.2.1:80/hooks?key=%s", password))

	for _, test := range []struct {
		err  error
		want string
	}{
		{postOffline("https://ann:" + password + "@chat.invalid/hooks/" + password + `?key="` + password), `Post "https://chat.invalid": offline`},
		{errors.New("notify: " + postOffline("chat.invalid/"+password).Error()), `notify: Post "[hidden]": offline`},
		{badPort, "parse a URL: invalid port after host"},
		{noScheme, "parse a URL: first path segment in URL cannot contain colon"},
		{errors.New(`Get "orders": see https://wiki.invalid/orders?v=2`), `Get "orders": see https://wiki.invalid/orders?v=2`},
	} {
		want := "^" + regexp.QuoteMeta(test.want) + "$"

		lease := keep(t, c, clientsdk.Registration{})
		must(lease.LeaveFailed(t.Context(), test.err.Error()))(t)
		wantEnd(t, c, lease.ID(), want)

		job := must(c.Ping(t.Context(), "job-"+lease.ID(), clientsdk.PingOptions{Failed: true, Reason: test.err.Error()}))(t)
		if got := job.Certificate.Reason; got != test.want {
			t.Errorf("ping: got %q, want %q", got, test.want)
		}
	}

	got := nackReason(t, c, func(context.Context) error { return postOffline("https://chat.invalid/" + password) })
	if want := `Post "https://chat.invalid": offline`; got != want {
		t.Errorf("nack: got %q, want %q", got, want)
	}
}

func TestANackHasOnlyThePlaceOfAPanic(t *testing.T) {
	got := nackReason(t, rollcalltest.New(t).Client(), compilePassword)
	if !regexp.MustCompile(compileSite).MatchString(got) {
		t.Errorf("got %q, want %q", got, compileSite)
	}
}

func TestAPanicOfAHealthCheckKeepsItsValueInTheProcess(t *testing.T) {
	c := rollcalltest.New(t).Client()
	lock := mustAcquire(t, c, clientsdk.LockTTL(4*time.Second), clientsdk.LockStopMargin(2*time.Second), clientsdk.LockHealth(probing.All(compilePassword)))

	<-lock.Context().Done()
	if got := context.Cause(lock.Context()); !strings.Contains(got.Error(), password) {
		t.Errorf("got the loss %q, want the value of the panic", got)
	}

	if err := lock.Release(t.Context()); err != nil {
		t.Fatal(err)
	}
	wantEnd(t, c, lock.ID(), compileSite)
}

func TestARefusedEndpointIsNotQuoted(t *testing.T) {
	for _, endpoint := range []string{"https://ann:" + password + ",x@n1", "https://n1/?key=" + password} {
		_, err := clientsdk.New(clientsdk.Config{Endpoints: []string{endpoint}})
		if err == nil || strings.Contains(err.Error(), password) {
			t.Errorf("%s: got %v, want an error without the password", endpoint, err)
		}
	}
}
