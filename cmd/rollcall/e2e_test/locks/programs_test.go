//go:build e2e && linux

package locks_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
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
	// sdkTTL makes the default stop margin longer than windDown, because nothing kills the Go program.
	sdkTTL        = 3 * time.Second
	writeInterval = 5 * time.Millisecond
	exitLost      = 76
)

// kind is the program that a contender runs.
type kind string

const (
	// graceful is a command of rollcall lock that winds down after SIGTERM. When it is done, it
	// leaves its child running.
	graceful kind = "graceful"
	// stubborn is a command of rollcall lock that ignores SIGTERM, as does its child.
	stubborn kind = "stubborn"
	// sdk is a Go program that calls Client.Lead in a loop.
	sdk kind = "sdk"
)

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
		w.endless = k == graceful
		return 0, w.write(ctx, epoch)
	}
	child := exec.Command("/proc/self/exe", append(os.Args[1:], "child")...)
	child.Stderr = os.Stderr
	if err := child.Start(); err != nil {
		return 1, err
	}
	if err := w.write(ctx, epoch); err != nil || k == graceful {
		return 0, err
	}
	return 0, child.Wait()
}

// lead takes one turn after another until it loses the lock or ctx ends.
func lead(ctx context.Context, w writer) (code int, err error) {
	client, err := clientsdk.New(clientsdk.ConfigFromEnv())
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
	endless      bool // it keeps writing when its turn is over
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
		if _, err := fmt.Fscanln(responses, &over); err != nil || over && (!w.endless || stopping) {
			return err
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
