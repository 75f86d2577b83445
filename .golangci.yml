# The standard linters (errcheck, govet, ineffassign, staticcheck, unused) and gofumpt. make
# lint runs them on all Go code, and once more on the packages that have code for the build
# tag failpoint.
version: "2"

run:
  timeout: 90m # in .ci/run, it has only the idle time
  allow-serial-runners: true # wait for another run to end

issues:
  max-issues-per-linter: 0
  max-same-issues: 0

linters:
  settings:
    errcheck:
      exclude-functions:
        # Files that are written are synced before, which is checked. Closing a reader, a
        # connection or a listener can lose nothing.
        - (io.Closer).Close
        - (*os.File).Close
        - (*os.Root).Close
        - (net.Conn).Close
        - (net.Listener).Close
        - (net.PacketConn).Close
        - (*github.com/gorilla/websocket.Conn).Close
        - (*github.com/hashicorp/raft.InmemTransport).Close
        - (*github.com/redis/go-redis/v9.Client).Close
        - (*github.com/redis/go-redis/v9.PubSub).Close
        - (*go.etcd.io/etcd/client/v3.Client).Close
        - golang.org/x/sys/unix.Close
        # These always return nil.
        - (*github.com/rollcall/rollcall/clientsdk.Client).Close
        - (*github.com/rollcall/rollcall/gossip/gossiptest.memoryConn).Close
        - (*github.com/rollcall/rollcall/raftstore/internal/format.FrameCheck).Write
        # This fails on a closed connection only, and then so does the next read or write.
        - (net.Conn).SetDeadline
        # The client has gone away, which net/http notices by itself.
        - (net/http.ResponseWriter).Write
        # A transaction that only reads, or was committed.
        - (*go.etcd.io/bbolt.Tx).Rollback
        # Output for people. internal/cli keeps the first error of its output and exits with 1.
        - fmt.Fprint
        - fmt.Fprintf
        - fmt.Fprintln
        - (*text/tabwriter.Writer).Flush
        # It returns a problem for further checks, and has failed the test if there is none.
        - (*github.com/rollcall/rollcall/api_test.reply).refuses
        - (*github.com/rollcall/rollcall/api_test.reply).checkProblem
    staticcheck:
      # As golangci-lint sets them, without two suggestions about style: to apply De Morgan's
      # law, and to leave out the names of embedded fields.
      checks: [all, -ST1000, -ST1003, -ST1016, -ST1020, -ST1021, -ST1022, -QF1001, -QF1008]
  exclusions:
    rules:
      # A receive waits for a goroutine to end. Code that needs its error assigns it.
      - linters: [errcheck]
        source: '^\s*<-'
      # Tests tidy up, and set deadlines. Where that fails and matters, so does the test.
      - path: _test\.go$
        linters: [errcheck]
        source: '\.(Close|Kill|RemoveAll|SetReadDeadline|WriteControl)\('
      # A loop over an iterator may leave out the error.
      - path: _test\.go$
        linters: [errcheck]
        source: '\bfor .*range '
      # Examples show one thing each.
      - path: example_test\.go$
        linters: [errcheck]

formatters:
  enable: [gofumpt]
