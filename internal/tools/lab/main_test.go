//go:build linux

package lab

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

// listenerVariable is set if this binary runs as the process of a host. Its value is
// the address to listen on.
const listenerVariable = "ROLLCALL_LAB_SAYER"

// labDir is the directory for tests that need a lab, or "" if the machine cannot run
// one.
var labDir string

// TestMain runs the tests in namespaces. After that it checks that nothing of them is
// left outside.
func TestMain(m *testing.M) {
	if addr := os.Getenv(listenerVariable); addr != "" {
		os.Exit(runListener(addr))
	}
	before := links()
	code, err := RunIsolated(func(_ context.Context, dir string) int {
		labDir = dir
		return m.Run()
	})
	if errors.Is(err, ErrNotRoot) {
		code, err = m.Run(), nil
	}
	if labDir == "" && err == nil && code == 0 {
		left := findLeftovers(leftoverDirs(), fmt.Sprint(leftoverPrefix, os.Getpid(), "-*"))
		if after := links(); len(left) > 0 || !slices.Equal(before, after) {
			err = fmt.Errorf("left behind: %v; links before %v, after %v", left, before, after)
		}
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "lab:", err)
		code = 1
	}
	os.Exit(code)
}

func links() (names []string) {
	list, err := net.Interfaces()
	if err != nil {
		return []string{err.Error()}
	}
	for _, one := range list {
		names = append(names, one.Name)
	}
	return names
}

// runListener runs the instructions that it receives, one line for each connection, and
// answers with the result.
func runListener(addr string) int {
	listener, err := net.Listen("tcp", addr)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	for {
		conn, err := listener.Accept()
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
			return 1
		}
		go func() {
			defer conn.Close()
			line, err := bufio.NewReader(conn).ReadString('\n')
			if err == nil {
				fmt.Fprintln(conn, runInstruction(strings.Fields(line)))
			}
		}()
	}
}

func runInstruction(words []string) string {
	switch words[0] {
	case "dial", "time":
		limit := time.Second // a test of a cut waits that long
		if words[0] == "time" {
			limit = time.Minute
		}
		began := time.Now()
		if _, err := callResultWithin(words[1], "hello", limit); err != nil {
			return "error: " + err.Error()
		}
		return time.Since(began).String()
	case "work":
		began, before := time.Now(), cpuTime()
		for time.Since(began) < time.Second {
		}
		return fmt.Sprint(int(100 * (cpuTime() - before) / time.Since(began))) // percent of a CPU
	case "open":
		for range 100 {
			file, err := os.Open(os.DevNull)
			if err != nil {
				return "error: " + err.Error()
			}
			defer file.Close()
		}
	case "end":
		os.Exit(7)
	}
	return words[0]
}

// callResult sends an instruction to a process and returns its response.
func callResult(addr, line string) (string, error) {
	return callResultWithin(addr, line, time.Minute)
}

func callResultWithin(addr, line string, limit time.Duration) (string, error) {
	conn, err := net.DialTimeout("tcp", addr+":9000", limit*7/10)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(limit)); err != nil {
		return "", err
	}
	if _, err := fmt.Fprintln(conn, line); err != nil {
		return "", err
	}
	answer, err := bufio.NewReader(conn).ReadString('\n')
	return strings.TrimSpace(answer), err
}

// cpuTime returns the CPU time that this process has used.
func cpuTime() time.Duration {
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		panic(err)
	}
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}
