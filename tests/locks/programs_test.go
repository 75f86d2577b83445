//go:build e2e && linux

package locks_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/rollcall/rollcall/clientsdk"
)

const (
	lockName = "journal"
	ttl      = 2 * time.Second // of rollcall lock
	// windDown is how long a holder keeps writing after it was told to stop; one that stopped at
	// once would need no stop margin. It exceeds the time from an expiry to the successor's first
	// write, also on a busy machine, so a missing margin shows as an overlap.
	windDown = 500 * time.Millisecond
	// sdkTTL makes the default stop margin longer than windDown, because nothing kills a program
	// that uses a library.
	sdkTTL        = 3 * time.Second
	writeInterval = 5 * time.Millisecond
	exitLost      = 76
	// extraWrites keep a stubborn command's children busy after the command has exited.
	extraWrites = 4
)

// kind is the program that a contender runs.
type kind string

const (
	// graceful is a command of rollcall lock that winds down after SIGTERM. When it is done, it
	// leaves its children running, and --linger 0 stops them.
	graceful kind = "graceful"
	// stubborn is a command of rollcall lock that ignores SIGTERM, as do its children. When it
	// is done, they linger for a moment.
	stubborn kind = "stubborn"
	// sdk is a Go program that calls Client.Lead in a loop.
	sdk kind = "sdk"
	// The programs in testdata do the same with the other clients.
	python     kind = "python"
	asyncio    kind = "asyncio"
	javascript kind = "javascript"
)

// isCommand reports whether rollcall lock holds the lock. Otherwise the contender is one process.
func (k kind) isCommand() bool { return k == graceful || k == stubborn }

// arguments returns the command line of a contender. binary is the path of rollcall, and self
// that of the test binary.
func (k kind) arguments(binary, self, name, socket string) []string {
	program := []string{self, programArgument, string(k), name, socket}
	script := []string{string(k), name, socket, lockName, fmt.Sprint(sdkTTL.Seconds()), fmt.Sprint(windDown.Seconds()), fmt.Sprint(writeInterval.Seconds())}
	switch k {
	case graceful:
		return append([]string{binary, "lock", lockName, "--ttl", ttl.String(), "--linger", "0s", "--"}, program...)
	case stubborn:
		return append([]string{binary, "lock", lockName, "--ttl", ttl.String(), "--"}, program...)
	case python, asyncio:
		return append([]string{"python3", "testdata/contender.py"}, script...)
	case javascript:
		return append([]string{"node", "testdata/contender.mjs"}, script...)
	default:
		return program
	}
}

// programArgument, as the first argument, turns the test binary into a contender's program. The
// kind, the contender's name and the fence's socket follow, and then "child" for a command's child.
const programArgument = "program"

func runProgram(args []string) (code int, err error) {
	k, w, isChild := kind(args[0]), writer{name: args[1], socket: args[2]}, len(args) > 3
	ctx := context.Background()
	if k == stubborn {
		signal.Ignore(syscall.SIGTERM)
	} else {
		var stop context.CancelFunc
		ctx, stop = signal.NotifyContext(ctx, syscall.SIGTERM)
		defer stop()
	}
	if k == sdk {
		return lead(ctx, w)
	}
	epoch, err := strconv.ParseUint(os.Getenv("ROLLCALL_EPOCH"), 10, 64)
	if err != nil {
		return 1, fmt.Errorf("ROLLCALL_EPOCH: %w", err)
	}
	if isChild {
		if w.extra = extraWrites; k == graceful {
			w.extra = math.MaxInt
		}
		return 0, w.write(ctx, epoch)
	}
	for _, ownGroup := range []bool{false, true} { // the second child is like one under timeout(1)
		child := exec.Command("/proc/self/exe", append(os.Args[1:], "child")...)
		child.Stderr, child.SysProcAttr = os.Stderr, &syscall.SysProcAttr{Setpgid: ownGroup}
		if err := child.Start(); err != nil {
			return 1, err
		}
	}
	return 0, w.write(ctx, epoch)
}

// lead takes one turn after another until it loses the lock or ctx ends.
func lead(ctx context.Context, w writer) (code int, err error) {
	config := clientsdk.ConfigFromEnv()
	config.Logger = slog.New(slog.DiscardHandler)
	client, err := clientsdk.New(config)
	if err != nil {
		return 1, err
	}
	defer client.Close()
	for err == nil {
		err = client.Lead(ctx, lockName, w.write, clientsdk.LockTTL(sdkTTL))
	}
	if errors.Is(err, clientsdk.ErrLockLost) {
		return exitLost, err
	}
	return 1, err
}

// writer sends writes to the fence.
type writer struct {
	name, socket string
	extra        int // writes after its turn is over, unless it is told to stop
}

// write writes until the fence ends the turn, or for windDown after ctx has ended. It ignores
// refusals, as the worst holder would.
func (w writer) write(ctx context.Context, epoch uint64) error {
	conn, err := net.Dial("unix", w.socket)
	if err != nil {
		return err
	}
	defer conn.Close()
	responses := bufio.NewReader(conn)
	for left := windDown; left > 0; {
		began, stopping := now(), ctx.Err() != nil
		if _, err := fmt.Fprintln(conn, w.name, os.Getpid(), epoch, int64(began)); err != nil {
			return err
		}
		var over bool
		if _, err := fmt.Fscanln(responses, &over); err != nil || over && (w.extra == 0 || stopping) {
			return err
		}
		if over {
			w.extra--
		}
		time.Sleep(writeInterval)
		if stopping {
			left -= now() - began
		}
	}
	return nil
}

// now reads the monotonic clock that all processes of the machine share.
func now() time.Duration {
	var ts unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_MONOTONIC, &ts); err != nil {
		panic(err)
	}
	return time.Duration(ts.Nano())
}
