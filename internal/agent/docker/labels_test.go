package docker

import (
	"fmt"
	"net/url"
	"strings"
	"testing"
)

func TestLabelsDescribeTheService(t *testing.T) {
	const (
		project   = "com.docker.compose.project=shop com.docker.compose.service=api "
		twoPorts  = `{"Config": {"ExposedPorts": {"81/tcp": {}}}}`
		published = `{"Config": {"ExposedPorts": {"81/tcp": {}}}, "NetworkSettings": {"Ports": {"80/tcp": null, "81/tcp": [{"HostIp": "0.0.0.0", "HostPort": "8081"}]}}}`
		onOneIP   = `{"NetworkSettings": {"Ports": {"80/tcp": [{"HostIp": "192.0.2.7", "HostPort": "8080"}]}}}`
		networks  = `{"NetworkSettings": {"Networks": {"a": {"GlobalIPv6Address": "2001:db8::2"}, "shop_back": {"IPAddress": "198.51.100.2"}}}}`
		local     = `{"NetworkSettings": {"Networks": {"shop_default": {}, "a": {"IPAddress": "198.51.100.2"}, "z": {"IPAddress": "127.0.0.2"}}}}`
		onHost    = `{"HostConfig": {"NetworkMode": "host"}}`
	)
	for _, c := range []struct {
		container, labels string
		published         bool
		want              string // the start of the service, or after "!" a part of the refusal
	}{
		{labels: "rollcall.port=80"},
		{labels: "com.docker.compose.project=other"},
		{labels: project + "rollcall.enable=false"},
		{labels: project + web + " com.docker.compose.oneoff=True"},
		{labels: project, want: "api 172.18.0.2:80"},
		{labels: "rollcall.enable=true", want: "a 172.18.0.2:80"},
		{labels: project + web + " rollcall.port=90 rollcall.tags=x,y rollcall.meta.v=1", want: "web 172.18.0.2:90 [x y] map[v:1]"},
		{labels: web, container: `{"Config": {"ExposedPorts": {"53/udp": {}}}}`, want: "web 172.18.0.2:80"},
		{labels: web, container: twoPorts, want: "web 172.18.0.2:0"},
		{labels: web, container: published, want: "web 172.18.0.2:81"},
		{labels: web + " rollcall.check.tcp=true", container: published, published: true, want: "web :8081 [] map[] 172.18.0.2:81 5s 0s"},
		{labels: web, container: onOneIP, published: true, want: "web 192.0.2.7:8080"},
		{labels: web, container: `{"Config": {"ExposedPorts": null}}`, published: true, want: "web :0"},
		{labels: web, published: true, want: "!needs a published TCP port"},
		{labels: web + " rollcall.check.tcp=1", container: onHost, published: true, want: "web :80 [] map[] 192.0.2.1:80"},
		{labels: web, container: `{"HostConfig": {"NetworkMode": "container:owner"}}`, want: "web 172.18.0.9:80"},
		{labels: web, container: local, want: "web 127.0.0.2:80"},
		{labels: project + "rollcall.network=back", container: networks, want: "api 198.51.100.2:80"},
		{
			labels: web + " rollcall.network=a rollcall.check.http=/up?x rollcall.check.interval=2s rollcall.check.timeout=1s", container: networks,
			want: "web 2001:db8::2:80 [] map[] http://[2001:db8::2]:80/up?x 2s 1s",
		},
		{labels: web + " rollcall.network=none", want: "!correct the label rollcall.network"},
		{labels: web + " rollcall.port=70000", want: "!want a number"},
		{labels: web + " rollcall.check.bearer_token_file=token", want: `!unknown label "rollcall.check.bearer_token_file"`},
		{labels: web + " rollcall.prot=80", want: `!unknown label "rollcall.prot"`},
		{labels: web + " rollcall.enable=no", want: "!want true or false"},
		{labels: web + " rollcall.check.tcp=example.com:80", want: "!want true or false"},
		{labels: web + " rollcall.check.http=http://me:secret@example.com/", want: "!rollcall.check.http: want a path"},
		{labels: web + " rollcall.check.http=/", container: twoPorts, want: "!needs a port"},
		{labels: web + " rollcall.check.http=/ rollcall.check.interval=soon", want: "!wants a duration"},
		{labels: "rollcall.service=a\x01", want: "!control characters"},
	} {
		inBubble(t, func(b *bench) {
			b.stop()
			b.options.Published = c.published
			b.must(b.startAgent())
			b.create("owner", `{"NetworkSettings": {"Networks": {"shop_default": {"IPAddress": "172.18.0.9"}}}}`)
			b.create("a", c.container, strings.Fields(c.labels)...)
			b.play("a", "start")
			got := strings.Join(b.status.Refused, "")
			part, refused := strings.CutPrefix(c.want, "!")
			r := b.record("a")
			if r != nil {
				got = fmt.Sprintf("%s %s:%d %v %v", r.Service.Service, r.Service.Address, r.Service.Port, r.Service.Tags, r.Service.Meta)
				if check := r.Checks[0]; check.Probe != nil {
					got += fmt.Sprintf(" %s %v %v", check.Probe.HTTP+check.Probe.TCP, check.Interval, check.Timeout)
				}
			}
			if !strings.Contains(got, part) || c.want == "" && got != "" || refused && r != nil {
				t.Errorf("%s %s: got %q, want %q", c.labels, c.container, got, c.want)
			}
		})
	}
}

func TestStopSignalsHaveTheNumbersOfLinux(t *testing.T) {
	for text, want := range map[string]int{"": 15, "SIGINT": 2, "quit": 3, "9": 9, "SIGUSR1": 10, "SIGWINCH": 28, "SIGSYS": 31, "SIGRTMIN": 34, "SIGRTMIN+3": 37} {
		if got := parseSignal(text); got != want {
			t.Errorf("%q is %d, want %d", text, got, want)
		}
	}
}

func TestUnsupportedHostsSayWhatWorks(t *testing.T) {
	t.Setenv("DOCKER_TLS_VERIFY", "1")
	for _, host := range []string{"ssh://mock.invalid", "tcp://mock.invalid:2376", "/docker.sock", ":"} {
		t.Setenv("DOCKER_HOST", host)
		if _, err := newEngine(); err == nil || !strings.Contains(err.Error(), "want unix://PATH") {
			t.Errorf("%s: got %v", host, err)
		}
	}
}

func FuzzChecksReachOnlyTheContainer(f *testing.F) {
	f.Add("rollcall.check.http", "/health")
	f.Add("rollcall.check.http", "@example.com/")
	f.Add("rollcall.check.http", "//example.com/")
	f.Add("rollcall.check.tcp", "true")
	f.Add("rollcall.tags", "a=(b, c) && d")
	f.Fuzz(func(t *testing.T, label, value string) {
		const own = "172.18.0.2:80"
		parseSignal(value)
		r, err := define("a", map[string]string{label: value}, endpoint{address: "172.18.0.2", port: 80, own: own})
		for i := 0; err == nil && i < len(r.Checks); i++ {
			p := r.Checks[i].Probe
			if u, err := url.Parse(p.HTTP); err == nil && p.TCP != own && (u.Host != own || !p.DisableRedirects) {
				t.Errorf("got %+v", p)
			}
		}
	})
}
