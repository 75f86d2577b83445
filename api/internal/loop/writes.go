package loop

import (
	"context"
	"net"
	"net/netip"

	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/internal/codec"
	"github.com/rollcall/rollcall/api/internal/exchange"
	"github.com/rollcall/rollcall/api/internal/ops"
	"github.com/rollcall/rollcall/api/internal/origin"
	"github.com/rollcall/rollcall/api/internal/params"
	"github.com/rollcall/rollcall/api/internal/render"
)

// performWrite commits a registration or a message. It waits for backend.WriteTimeout at most,
// even when the client has hung up, which is less time than api.Server.Close gives to loops.
func (l *Loop) performWrite(dst []byte) (int, []byte, error) {
	write, err := l.server.BeginWrite(l.access.Who, len(l.asked.body)) // checkAccess has confirmed the token
	if err != nil {
		return 0, nil, err
	}
	defer write.End()
	ctx, cancel := context.WithTimeout(context.Background(), backend.WriteTimeout)
	defer cancel()
	if l.asked.kind == hotMessage {
		return l.sendMessage(ctx, dst)
	}
	return l.registerLease(ctx, dst)
}

func (l *Loop) registerLease(ctx context.Context, dst []byte) (int, []byte, error) {
	lease := &ops.Registration{Who: l.access.Who, From: l.source(), NS: l.ns, ID: l.id, Key: string(l.asked.key)}
	grant, created, err := l.server.RegisterLease(ctx, lease, params.Decoded(codec.Decode(l.asked.body, codec.JSON)))
	if err != nil {
		return 0, nil, err
	}
	return exchange.GrantStatus(created), render.AppendGrant(dst, &grant), nil
}

// source returns the origin.Source of a registration.
func (l *Loop) source() netip.Addr {
	var peer netip.Addr
	if tcp, ok := l.conn.RemoteAddr().(*net.TCPAddr); ok {
		peer = tcp.AddrPort().Addr()
	}

	if l.asked.forwardedFor == nil {
		return origin.Source(peer)
	}
	return origin.Source(peer, string(l.asked.forwardedFor))
}

func (l *Loop) sendMessage(ctx context.Context, dst []byte) (status int, _ []byte, _ error) {
	sent, err := l.server.SendMessage(ctx, l.access.Who, l.ns, l.id, params.Decoded(codec.DecodeDeep(l.asked.body, codec.JSON)))
	if err != nil {
		return 0, nil, err
	}
	status, l.location = exchange.SentStatus(l.ns, l.id, &sent)
	return status, render.AppendSent(dst, &sent), nil
}
