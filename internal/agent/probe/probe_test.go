package probe

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/internal/catalog"
)

// fakeNet resolves and dials without a socket. Its hosts end in 1 if they respond, in 2 if they
// are silent, and in anything else if they refuse.
type fakeNet struct {
	names   map[string]string // addresses, separated by spaces
	respond func(w io.Writer, r *http.Request)

	mu     sync.Mutex
	dialed []string
}

func (f *fakeNet) run(p catalog.Probe, timeout time.Duration) Result {
	return Network{Lookup: f.lookup, Dial: f.dial}.Run(context.Background(), &p, timeout)
}

func (f *fakeNet) lookup(_ context.Context, _, host string) (addrs []netip.Addr, err error) {
	for addr := range strings.FieldsSeq(f.names[host]) {
		addrs = append(addrs, netip.MustParseAddr(addr))
	}
	if addrs == nil {
		err = &net.DNSError{Err: "no such host", Name: host}
	}
	return addrs, err
}

func (f *fakeNet) dial(ctx context.Context, _, addr string) (net.Conn, error) {
	f.mu.Lock()
	f.dialed = append(f.dialed, addr)
	f.mu.Unlock()
	switch host, _, _ := net.SplitHostPort(addr); host[len(host)-1] {
	case '1':
		client, server := net.Pipe()
		go func() {
			if r, err := http.ReadRequest(bufio.NewReader(server)); err == nil {
				f.respond(server, r)
			}
			_, _ = io.Copy(io.Discard, server) // until the client closes
		}()
		return client, nil
	case '2':
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return nil, errors.New("connection refused by " + addr)
}

func reply(w io.Writer, status, header, body string) {
	fmt.Fprintf(w, "HTTP/1.1 %s\r\n%sContent-Length: %d\r\n\r\n%s", status, header, len(body), body)
}

func TestHTTP(t *testing.T) {
	t.Setenv("HTTP_PROXY", "http://192.0.2.3:3128")
	f := &fakeNet{names: map[string]string{"web": "192.0.2.1"}, respond: func(w io.Writer, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		switch r.URL.Path {
		case "/moved":
			reply(w, "302 Found", "Location: /204\r\n", "")
		case "/loop":
			reply(w, "302 Found", "Location: /loop\r\n", "")
		case "/echo":
			reply(w, "200 OK", "", fmt.Sprintln(r.Method, r.Host, r.Header["User-Agent"], r.Header["Accept"], r.Close, string(body)))
		case "/long":
			reply(w, "200 OK", "", strings.Repeat("x", 5000)+"the end")
		case "/endless":
			fmt.Fprint(w, "HTTP/1.1 200 OK\r\n\r\n")
			for err := error(nil); err == nil; {
				_, err = io.WriteString(w, strings.Repeat("x", 1000))
			}
		case "/stuck":
			fmt.Fprint(w, "HTTP/1.1 200 OK\r\n\r\nso far")
		default:
			reply(w, r.URL.Path[1:]+" Text", "", "")
		}
	}}
	for _, c := range []struct {
		probe          catalog.Probe
		status, output string
	}{
		{catalog.Probe{HTTP: "http://web/299"}, "passing", "HTTP GET http://web/299: 299 Text Output: "},
		{catalog.Probe{HTTP: "http://web/429"}, "warning", "429 Text Output: "},
		{catalog.Probe{HTTP: "http://web/503"}, "critical", "503 Text Output: "},
		{catalog.Probe{HTTP: "http://web/moved"}, "passing", "HTTP GET http://web/moved: 204 Text Output: "},
		{catalog.Probe{HTTP: "http://web/moved", DisableRedirects: true}, "critical", "302 Found Output: "},
		{catalog.Probe{HTTP: "http://web/loop"}, "critical", "stopped after 10 redirects"},
		{catalog.Probe{HTTP: "http://web/echo"}, "passing", "GET web [Consul Health Check] [text/plain, text/*, */*] true \n"},
		{
			catalog.Probe{HTTP: "http://web/echo", Method: "PUT", Body: "ping", Header: map[string][]string{"host": {"shop"}, "user-agent": {"mine"}, "Accept": {"a"}}},
			"passing", "HTTP PUT http://web/echo: 200 OK Output: PUT shop [mine] [a] true ping\n",
		},
		{catalog.Probe{HTTP: "http://web/long"}, "passing", "xxxthe end"},
		{catalog.Probe{HTTP: "http://web/long", OutputMaxSize: 3}, "passing", "Output: end"},
		{catalog.Probe{HTTP: "http://web/endless"}, "passing", "xxx"},
		{catalog.Probe{HTTP: "http://web/stuck"}, "passing", "Output: so far"},
		{catalog.Probe{HTTP: "http://me:secret@web/200"}, "passing", "http://me:xxxxx@web/200: 200 Text Output: "},
		{catalog.Probe{HTTP: "http://secret@web/200?key=secret#secret"}, "passing", "http://xxxxx@web/200?xxxxx: 200 Text Output: "},
		{catalog.Probe{HTTP: "http://secret@nowhere/?secret"}, "critical", `Get "http://xxxxx@nowhere/?xxxxx": dial tcp: lookup nowhere: no such host`},
		{catalog.Probe{HTTP: "http://secret0123456789:x-oauth-basic@web/200"}, "passing", "http://xxxxx@web/200: 200 Text Output: "},
		{catalog.Probe{HTTP: "http://secret0123456789:X@nowhere/"}, "critical", `Get "http://xxxxx@nowhere/": dial tcp: lookup nowhere: no such host`},
		{catalog.Probe{HTTP: "http://secret:@nowhere/"}, "critical", `Get "http://xxxxx@nowhere/": dial tcp: lookup nowhere: no such host`},
		{catalog.Probe{HTTP: "http://web/200", Header: map[string][]string{"Authorization: secret": {""}}}, "critical", "field name: give each header as a name and a list of values"},
		{catalog.Probe{HTTP: "http://web/200", Header: map[string][]string{"Authorization": {"secret\n"}}}, "critical", `invalid header field value for "Authorization"`},
		{catalog.Probe{HTTP: "http://me:secret@nowhere/"}, "critical", `Get "http://me:***@nowhere/": dial tcp: lookup nowhere: no such host`},
	} {
		synctest.Test(t, func(t *testing.T) {
			if r := f.run(c.probe, 0); r.Status != c.status || !strings.HasSuffix(r.Output, c.output) || len(r.Output) > catalog.MaxOutput {
				t.Errorf("%+v: got %q", c.probe, r)
			}
		})
	}
}

func TestTimeoutsAndAddresses(t *testing.T) {
	names := map[string]string{
		"localhost": "::ffff:192.0.2.1", "refusing": "2001:db8::3 192.0.2.1", "silent": "2001:db8::2 192.0.2.1", "down": "192.0.2.3 192.0.2.4",
		"many": "2001:db8::3 2001:db8::4 2001:db8::5 2001:db8::6 2001:db8::7 192.0.2.1",
	}
	for _, c := range []struct {
		probe          catalog.Probe
		timeout, takes time.Duration
		want           Result
	}{
		{catalog.Probe{TCP: ":80"}, 0, 0, Result{"passing", "TCP connect :80: Success"}},
		{catalog.Probe{TCP: "refusing:80"}, 0, 0, Result{"passing", "TCP connect refusing:80: Success"}},
		{catalog.Probe{TCP: "many:80"}, 0, 0, Result{"passing", "TCP connect many:80: Success"}},
		{catalog.Probe{TCP: "silent:80"}, 0, nextAddress, Result{"passing", "TCP connect silent:80: Success"}},
		{catalog.Probe{TCP: "down:80"}, 0, 0, Result{"critical", "connection refused by 192.0.2.3:80"}},
		{catalog.Probe{TCP: "192.0.2.2:80"}, 0, 10 * time.Second, Result{"critical", "context deadline exceeded"}},
		{catalog.Probe{HTTP: "http://192.0.2.2"}, 0, 10 * time.Second, Result{"critical", `Get "http://192.0.2.2": `}},
		{catalog.Probe{HTTP: "http://192.0.2.2"}, time.Minute, time.Minute, Result{"critical", `Get "http://192.0.2.2": `}},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			r := (&fakeNet{names: names}).run(c.probe, c.timeout)
			if r.Status != c.want.Status || !strings.HasPrefix(r.Output, c.want.Output) || time.Since(began) != c.takes {
				t.Errorf("%+v: got %q after %v", c.probe, r, time.Since(began))
			}
		})
	}
}

func TestTLS(t *testing.T) {
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, r.TLS.ServerName) }))
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.StartTLS()
	defer server.Close()
	addr := server.Listener.Addr().String()
	for p, want := range map[*catalog.Probe]Result{
		{HTTP: server.URL}: {"critical", "certificate"},
		{HTTP: server.URL, TLSSkipVerify: true, TLSServerName: "shop.test"}: {"passing", "Output: shop.test"},
		{TCP: addr, TCPUseTLS: true}:                                        {"critical", "certificate"},
		{TCP: addr, TCPUseTLS: true, TLSSkipVerify: true}:                   {"passing", "TCP+TLS connect " + addr + ": Success"},
	} {
		if r := (Network{}).Run(t.Context(), p, time.Minute); r.Status != want.Status || !strings.Contains(r.Output, want.Output) {
			t.Errorf("%+v: got %q", p, r)
		}
	}
}

// Only a fakeNet is ever given these addresses.
func TestLinkLocalTargetsAreNeverDialed(t *testing.T) {
	for _, addr := range []string{
		"169.254.169.254", "169.254.0.1", "fe80::1", "febf::1", "fe80::1%eth0", "::ffff:169.254.169.254", "::ffff:a9fe:1%eth0", "::169.254.0.1",
		"64:ff9b::a9fe:a9fe", "fd00:ec2::254", "fd00:ec2::23", "fd20:ce::254", "fd00:c1::a9fe:a9fe", "100.100.100.200", "168.63.129.16",
	} {
		synctest.Test(t, func(t *testing.T) {
			literal := net.JoinHostPort(addr, "80")
			url := "http://" + strings.Replace(literal, "%", "%25", 1)
			f := &fakeNet{names: map[string]string{"name": addr, "mixed": addr + " 192.0.2.1"}, respond: func(w io.Writer, r *http.Request) {
				reply(w, "302 Found", "Location: "+map[string]string{"/literal": url, "/name": "https://name/"}[r.URL.Path]+"\r\n", "")
			}}
			for _, p := range []catalog.Probe{{TCP: literal}, {HTTP: url}} {
				if err := Validate(&p); err == nil || !strings.Contains(err.Error(), "link-local") {
					t.Errorf("Validate(%+v) = %v", p, err)
				}
			}
			for _, p := range []catalog.Probe{
				{TCP: literal}, {HTTP: url}, {TCP: "name:80"}, {HTTP: "http://name"}, {HTTP: "http://192.0.2.1/literal"}, {HTTP: "http://192.0.2.1/name"},
			} {
				if r := f.run(p, 0); r.Status != catalog.Critical || !strings.Contains(r.Output, "link-local") {
					t.Errorf("%+v: got %q", p, r)
				}
			}
			if r := f.run(catalog.Probe{TCP: "mixed:80"}, 0); r.Status != catalog.Passing {
				t.Errorf("beside a good address: got %q", r)
			}
			if got := slices.Compact(f.dialed); !slices.Equal(got, []string{"192.0.2.1:80"}) {
				t.Errorf("dialed %v", got)
			}
		})
	}
}

func TestValidate(t *testing.T) {
	for _, p := range []catalog.Probe{{TCP: ":80"}, {TCP: "0.0.0.0:4647"}, {TCP: "[::1]:80"}, {HTTP: "HTTPS://web"}, {HTTP: "http://[::]:80/a"}, {TCP: "169.255.0.1:80"}} {
		if err := Validate(&p); err != nil {
			t.Errorf("%+v: %v", p, err)
		}
	}
	for _, p := range []catalog.Probe{
		{}, {TCP: "web:80", HTTP: "http://web"}, {TCP: "web"}, {TCP: "web:65536"}, {HTTP: "web:80/health"}, {HTTP: "ftp://web"}, {HTTP: "http:///a"}, {HTTP: "http://a b"},
	} {
		if Validate(&p) == nil {
			t.Errorf("%+v is accepted", p)
		}
	}
}

func TestThresholds(t *testing.T) {
	statuses := map[rune]string{'p': catalog.Passing, 'w': catalog.Warning, 'c': catalog.Critical}
	for _, c := range []struct {
		probe         catalog.Probe
		results, want string
	}{
		{catalog.Probe{}, "pcwcp", "pcwcp"},
		{catalog.Probe{SuccessBeforePassing: 3}, "ppcppcpwpp", "ppc--c--pp"},
		{catalog.Probe{FailuresBeforeCritical: 3}, "ccpccpcccc", "ccp--p--cc"},
		{catalog.Probe{FailuresBeforeWarning: 2, FailuresBeforeCritical: 4}, "pccccp", "p-wwcp"},
	} {
		var s Streak
		got := ""
		for _, result := range c.results {
			got += (s.Add(&c.probe, statuses[result]) + "-")[:1]
		}
		if got != c.want {
			t.Errorf("%+v: %s gives %s, want %s", c.probe, c.results, got, c.want)
		}
	}
}
