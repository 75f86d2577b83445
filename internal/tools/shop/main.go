// Shop is the application that tests/kubernetes runs in pods. Its argument selects its role:
//
//	serve      the program of deploy/kubernetes/web.yaml
//	schedule   the program of scheduler.yaml
//	report     the program of report.yaml; it fails if the variable FAIL is set
//	receive    a webhook that prints the alerts that it gets
//	hold       a client of the SDK that holds leases and a lock, and writes all the time
package main

import (
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"time"
)

const address = ":8080"

func main() {
	roles := map[string]func() error{
		"serve":    serve,
		"schedule": schedule,
		"report":   report,
		"receive":  receive,
		"hold":     hold,
	}
	if len(os.Args) != 2 || roles[os.Args[1]] == nil {
		log.Fatal("usage: shop serve|schedule|report|receive|hold")
	}
	if err := roles[os.Args[1]](); err != nil {
		log.Fatal(err)
	}
}

// serve passes its health check. A request for /kill makes it die of SIGKILL.
func serve() error {
	http.HandleFunc("/healthz", func(http.ResponseWriter, *http.Request) {})
	http.HandleFunc("/kill", func(http.ResponseWriter, *http.Request) {
		self, err := os.FindProcess(os.Getpid())
		if err == nil {
			err = self.Kill()
		}
		log.Print(err)
	})
	return http.ListenAndServe(address, nil)
}

// schedule prints its epoch and the time while it works. After SIGTERM it works for longer than
// the stop margin of a lock, so only SIGKILL stops it in time.
func schedule() error {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGTERM)
	steps := time.Tick(50 * time.Millisecond)

	var finished <-chan time.Time
	for {
		select {
		case <-steps:
			fmt.Println("working", os.Getenv("ROLLCALL_EPOCH"), time.Now().UnixMilli())
		case <-signals:
			finished = time.After(5 * time.Second)
		case <-finished:
			return nil
		}
	}
}

func report() error {
	if os.Getenv("FAIL") != "" {
		return errors.New("the report has failed")
	}
	return nil
}

// receive prints each request's body on a line.
func receive() error {
	return http.ListenAndServe(address, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		fmt.Printf("%s\n", body)
	}))
}
