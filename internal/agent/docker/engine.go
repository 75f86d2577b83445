package docker

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"net"
	"net/http"
	"net/url"
	"os"
	"time"
)

const (
	defaultHost    = "unix:///var/run/docker.sock"
	requestTimeout = 5 * time.Second
	maxResponse    = 16 << 20 // bytes of a response, or of one event
	// maxSkew is how far the engine's clock may differ unnoticed. Its Date header has whole seconds.
	maxSkew = 2 * time.Second

	eventFilter = `{"type":["container","network"],"event":["start","kill","stop","die","oom","health_status","pause","unpause","rename","connect","disconnect"]}`
)

var errNotFound = errors.New("not found")

// engine is a client of the Docker Engine API. It sends only GET requests.
type engine struct {
	host      string // as in DOCKER_HOST
	transport http.RoundTripper
	prefix    string        // of paths, with the version of the API
	skew      time.Duration // how far the engine's clock is ahead
	podman    bool          // it is Podman, which offers the same API
}

// container is what the engine says about one container. API 1.41 to 1.52 have all these fields.
type container struct {
	ID, Name string
	Image    string // its id
	State    struct {
		Status    string
		OOMKilled bool
		ExitCode  int
		StartedAt time.Time
		Health    struct {
			Status        string
			FailingStreak int
			Log           []struct{ Output string }
		}
	}
	Config struct {
		Labels       map[string]string
		ExposedPorts map[string]struct{}
		StopSignal   string
		StopTimeout  int // in seconds; negative for none
		Healthcheck  struct {
			Test        []string // CMD or CMD-SHELL, and the command
			StartPeriod time.Duration
			Retries     int // 0 for the default
		}
	}
	HostConfig struct {
		NetworkMode string
		AutoRemove  bool

		RestartPolicy struct{ Name string }
	}
	NetworkSettings struct {
		Ports    map[string][]struct{ HostIP, HostPort string }
		Networks map[string]attachment
	}
}

// summary is an entry in the list of containers.
type summary struct {
	ID, State string
	Labels    map[string]string
}

// event is a change of a container or a network. The attributes of a container include its labels.
type event struct {
	Type, Action string
	TimeNano     int64
	Actor        struct {
		ID         string
		Attributes map[string]string
	}
}

func isRunning(status string) bool { return status == "running" || status == "paused" }

// newEngine returns a client of the engine that DOCKER_HOST names. It sends no request.
func newEngine() (*engine, error) {
	host := cmp.Or(os.Getenv("DOCKER_HOST"), defaultHost)
	var address string
	u, err := url.Parse(host)
	switch {
	case err == nil && u.Scheme == "unix":
		address = u.Host + u.Path
	case err == nil && u.Scheme == "tcp" && os.Getenv("DOCKER_TLS_VERIFY") == "":
		address = net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), "2375"))
	default:
		return nil, fmt.Errorf("DOCKER_HOST is %q: want unix://PATH, or tcp://HOST:PORT without TLS", host)
	}
	return &engine{host: host, transport: &http.Transport{
		ResponseHeaderTimeout: requestTimeout,
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return (&net.Dialer{Timeout: requestTimeout}).DialContext(ctx, u.Scheme, address)
		},
	}}, nil
}

// open returns a response with status 200.
func (e *engine) open(ctx context.Context, path string) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://docker"+path, nil)
	if err != nil {
		return nil, err
	}
	res, err := e.transport.RoundTrip(req)
	if err != nil || res.StatusCode == http.StatusOK {
		return res, err
	}
	defer res.Body.Close()
	if res.StatusCode == http.StatusNotFound {
		return nil, fmt.Errorf("GET %s: %w", req.URL.Path, errNotFound)
	}
	text, _ := io.ReadAll(io.LimitReader(res.Body, 256)) // only adds detail
	return nil, fmt.Errorf("GET %s: status %d: %q", req.URL.Path, res.StatusCode, text)
}

// ping learns the engine's clock and its version of the API. No fixed version suits all engines:
// 20.10 ends at 1.41, and 29.0 begins at 1.44.
func (e *engine) ping(ctx context.Context) error {
	res, err := e.open(ctx, "/_ping")
	if err != nil {
		return err
	}
	e.prefix, e.skew, e.podman = "", 0, res.Header.Get("Libpod-Api-Version") != ""
	if version := res.Header.Get("Api-Version"); version != "" {
		e.prefix = "/v" + url.PathEscape(version)
	}
	if date, err := http.ParseTime(res.Header.Get("Date")); err == nil && time.Until(date).Abs() > maxSkew {
		e.skew = time.Until(date)
	}
	return res.Body.Close()
}

// now returns the time of the engine, in Unix nanoseconds like all its times.
func (e *engine) now() int64 { return time.Now().Add(e.skew).UnixNano() }

func (e *engine) get(ctx context.Context, path string, into any) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	res, err := e.open(ctx, e.prefix+path)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	return json.NewDecoder(io.LimitReader(res.Body, maxResponse)).Decode(into)
}

// inspect returns a container, which has the status "" if it is gone.
func (e *engine) inspect(ctx context.Context, id string) (c container, err error) {
	if err = e.get(ctx, "/containers/"+url.PathEscape(id)+"/json", &c); errors.Is(err, errNotFound) {
		err = nil
	}
	return c, err
}

// events returns the events from since to until, or without an end if until is 0. The engine has
// only its last 256 events, and none from before its start. An error is the last element.
func (e *engine) events(ctx context.Context, since, until int64) iter.Seq2[event, error] {
	format := func(t int64) string { return fmt.Sprintf("%d.%09d", t/1e9, t%1e9) }
	query := url.Values{"filters": {eventFilter}, "since": {format(since)}}
	if until != 0 {
		query.Set("until", format(until))
	}
	path := e.prefix + "/events?" + query.Encode()
	return func(yield func(event, error) bool) {
		res, err := e.open(ctx, path)
		if err != nil {
			yield(event{}, err)
			return
		}
		defer res.Body.Close()
		lines := bufio.NewScanner(res.Body)
		lines.Buffer(nil, maxResponse)
		for lines.Scan() {
			var ev event
			if err := json.Unmarshal(lines.Bytes(), &ev); !yield(ev, err) || err != nil {
				return
			}
		}
		if lines.Err() != nil || until == 0 {
			yield(event{}, fmt.Errorf("the events have ended: %w", cmp.Or(lines.Err(), io.EOF)))
		}
	}
}

// past returns the events up to a time that is past or near. After an error it returns those that it has.
func (e *engine) past(ctx context.Context, since, until int64) (events []event, _ error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	for ev, err := range e.events(ctx, since, until) {
		if err != nil {
			return events, err
		}
		events = append(events, ev)
	}
	return events, nil
}
