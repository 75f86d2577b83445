package main

import (
	"fmt"
	"log"
	"net/http"
	"os"
	"strconv"
	"time"
)

var handler = load()

func load() http.Handler {
	sleep(os.Getenv("START_SECONDS"))
	if os.Getenv("BROKEN") != "" {
		log.Fatal("this release cannot start")
	}

	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/panic" {
			go panic("a bug") // net/http would recover a panic of the handler itself
		}
		sleep(r.FormValue("seconds"))
		fmt.Fprintln(w, "ok")
	})
}

func sleep(seconds string) {
	n, _ := strconv.Atoi(seconds) // 0 if it is not set
	time.Sleep(time.Duration(n) * time.Second)
}
