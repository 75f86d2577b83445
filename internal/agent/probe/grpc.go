package probe

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/rollcall/rollcall/internal/catalog"
)

const (
	healthMethod    = "/grpc.health.v1.Health/Check"
	grpcContentType = "application/grpc"
	grpcPrefix      = 5        // bytes before a message: a compression flag and its length
	maxGRPCResponse = 64 << 10 // bytes of the headers, and of the body
)

var servingStatuses = map[uint64]string{0: "UNKNOWN", 1: "SERVING", 2: "NOT_SERVING", 3: "SERVICE_UNKNOWN"}

// grpcCodes names the errors that health services commonly return.
var grpcCodes = map[string]string{
	"2": "Unknown", "4": "DeadlineExceeded", "5": "NotFound", "7": "PermissionDenied", "8": "ResourceExhausted",
	"12": "Unimplemented", "13": "Internal", "14": "Unavailable", "16": "Unauthenticated",
}

func (n Network) runGRPC(ctx context.Context, p *catalog.Probe, timeout time.Duration, config *tls.Config) Result {
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, fmt.Errorf("no response within %v", timeout))
	defer cancel()
	switch status, err := n.callHealth(ctx, p, config); {
	case err != nil:
		return Result{catalog.Critical, fmt.Sprintf("gRPC check %s: %v", p.GRPC, cmp.Or(context.Cause(ctx), err))}
	case status != "SERVING":
		return Result{catalog.Critical, "gRPC " + p.GRPC + " serving status: " + status}
	}
	return Result{catalog.Passing, "gRPC check " + p.GRPC + ": success"}
}

// callHealth asks gRPC's standard health service for a serving status, on a connection of its own.
func (n Network) callHealth(ctx context.Context, p *catalog.Probe, config *tls.Config) (string, error) {
	addr, service, _ := strings.Cut(p.GRPC, "/")
	host, port, _ := net.SplitHostPort(addr)
	addr = net.JoinHostPort(cmp.Or(host, "localhost"), port)
	target := url.URL{Scheme: "http", Host: addr, Path: healthMethod}
	if p.GRPCUseTLS { // proxies route by the authority, so it must match the server name
		target.Scheme, target.Host = "https", cmp.Or(p.TLSServerName, addr)
	}
	message := protowire.AppendString(protowire.AppendTag(nil, 1, protowire.BytesType), service)
	body := append(binary.BigEndian.AppendUint32([]byte{0}, uint32(len(message))), message...)
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, target.String(), bytes.NewReader(body))
	if err != nil {
		return "", err
	}
	req.Header = http.Header{"Content-Type": {grpcContentType}, "Te": {"trailers"}, "User-Agent": defaultHeader["User-Agent"]}

	transport := http.Transport{
		DialContext: n.dialAllowed, TLSClientConfig: config, Protocols: new(http.Protocols),
		DisableCompression: true, MaxResponseHeaderBytes: maxGRPCResponse,
	}
	transport.Protocols.SetHTTP2(true)
	transport.Protocols.SetUnencryptedHTTP2(true)
	conn, err := transport.NewClientConn(ctx, target.Scheme, addr)
	if err != nil {
		return "", err
	}
	defer func() { _ = conn.Close() }()
	res, err := conn.RoundTrip(req)
	if err != nil {
		return "", fmt.Errorf("%w: check that the port serves gRPC, and whether it needs GRPCUseTLS", err)
	}
	defer res.Body.Close()
	return readHealth(res)
}

func readHealth(res *http.Response) (string, error) {
	if kind := res.Header.Get("Content-Type"); !strings.HasPrefix(kind, grpcContentType) {
		return "", fmt.Errorf("the response is not gRPC: status %d, content type %q", res.StatusCode, kind)
	}
	body, err := io.ReadAll(io.LimitReader(res.Body, maxGRPCResponse))
	// A response without a message has its trailers among the headers.
	trailer := func(name string) string { return cmp.Or(res.Trailer.Get(name), res.Header.Get(name)) }
	switch code, text := trailer("Grpc-Status"), trailer("Grpc-Message"); {
	case err != nil:
		return "", err
	case len(body) == maxGRPCResponse:
		return "", errors.New("the response is too large")
	case code != "0":
		unescaped, _ := url.PathUnescape(text)
		return "", fmt.Errorf("rpc error: code = %s desc = %s", cmp.Or(grpcCodes[code], code, "missing"), cmp.Or(unescaped, text))
	}
	return decodeHealth(body)
}

var errMalformed = errors.New("the response is not a HealthCheckResponse")

// decodeHealth returns the serving status in a body of one uncompressed message.
func decodeHealth(body []byte) (string, error) {
	if len(body) < grpcPrefix || body[0] != 0 || binary.BigEndian.Uint32(body[1:]) != uint32(len(body)-grpcPrefix) {
		return "", errMalformed
	}
	var status uint64
	for rest := body[grpcPrefix:]; len(rest) > 0; {
		_, _, size := protowire.ConsumeField(rest)
		if size < 0 {
			return "", errMalformed
		}
		if field, kind, tagSize := protowire.ConsumeTag(rest); field == 1 && kind == protowire.VarintType {
			status, _ = protowire.ConsumeVarint(rest[tagSize:])
		}
		rest = rest[size:]
	}
	return cmp.Or(servingStatuses[status], strconv.FormatUint(status, 10)), nil
}
