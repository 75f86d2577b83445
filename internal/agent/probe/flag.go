package probe

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"

	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/catalog"
)

// ParseFlag returns the probe of a --check flag. It may reach any address, because its user chose
// that and its errors quote no body. It has no warnings, so a 429 fails.
func ParseFlag(target string) (clientsdk.Probe, error) {
	switch u, err := url.Parse(target); {
	case err != nil || u.Host == "":
		return nil, errors.New("want tcp://HOST:PORT or http://HOST[:PORT]/PATH")
	case u.Scheme == "http" || u.Scheme == "https":
		request := httpProbe(&catalog.Probe{HTTP: target}, DefaultTimeout)
		return func(ctx context.Context) error {
			if err := request.Check(ctx); err != nil {
				return fmt.Errorf("probe %s: %w", publicURL(*u), withoutURL(errors.Unwrap(err)))
			}
			return nil
		}, nil
	case u.Scheme != "tcp":
		return nil, errors.New("want tcp:// or http://")
	default:
		if _, _, err := net.SplitHostPort(u.Host); err != nil || u.Path != "" {
			return nil, errors.New("want tcp://HOST:PORT")
		}
		return clientsdk.ProbeTCP(u.Host, DefaultTimeout), nil
	}
}

// publicURL leaves out the parts that may be secret, since every reader sees the error of a check.
func publicURL(u url.URL) string {
	u.User, u.RawQuery = nil, ""
	return u.String()
}

func withoutURL(err error) error {
	if wrapped, ok := errors.AsType[*url.Error](err); ok {
		return wrapped.Err
	}
	return err
}
