package server

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/pprof"
	"runtime"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/internal/node/config"
	"github.com/rollcall/rollcall/internal/settings"
)

const (
	blockSampleRate    = int(10 * time.Microsecond) // one sample for each 10 µs that a goroutine is blocked, in nanoseconds
	mutexSampleRate    = 100                        // one sample for every 100th contended unlock
	profileStopTimeout = 5 * time.Second            // how long the process waits at its end for a profile that is being taken
)

// profileServer serves Go's profiles (net/http/pprof) on a port of its own. Only
// this machine may reach it: profiles show what is in memory, and taking an
// execution trace slows the node down. It checks Host, since a web page can reach
// loopback by DNS rebinding.
type profileServer struct {
	server   *http.Server
	listener net.Listener
}

// listenForProfiles binds the port. If addr is empty it returns nil, which is a
// server that does nothing. An address that is not on loopback is a usage error.
func listenForProfiles(addr string, security *config.Security) (*profileServer, error) {
	if addr == "" {
		return nil, nil
	}
	if err := settings.CheckDebugAddr(addr); err != nil {
		return nil, err
	}
	listener, err := net.Listen("tcp", addr)
	if err != nil {
		return nil, fmt.Errorf("listen for profiles: %w", err)
	}
	mux := http.NewServeMux()
	mux.HandleFunc("/debug/pprof/", pprof.Index)
	mux.HandleFunc("/debug/pprof/profile", pprof.Profile)
	mux.HandleFunc("/debug/pprof/trace", pprof.Trace)
	mux.HandleFunc("/debug/pprof/symbol", pprof.Symbol)
	return &profileServer{&http.Server{Handler: guardPort(security, api.GuardHandler(mux)), ReadHeaderTimeout: 5 * time.Second}, listener}, nil
}

// serve serves profiles until ctx is done. Meanwhile the runtime samples where
// goroutines block and which locks they contend for.
func (p *profileServer) serve(ctx context.Context) {
	if p == nil {
		return
	}
	runtime.SetBlockProfileRate(blockSampleRate)
	defer runtime.SetBlockProfileRate(0)
	defer runtime.SetMutexProfileFraction(runtime.SetMutexProfileFraction(mutexSampleRate))
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = p.server.Serve(p.listener)
	}()
	<-ctx.Done()
	within, cancel := context.WithTimeout(context.WithoutCancel(ctx), profileStopTimeout)
	defer cancel()
	if p.server.Shutdown(within) != nil {
		_ = p.server.Close()
	}
	<-done
}

// close releases the port if serve never ran.
func (p *profileServer) close() {
	if p != nil {
		_ = p.listener.Close()
	}
}
