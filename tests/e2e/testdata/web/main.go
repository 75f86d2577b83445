// Web stands in for the image of deploy/docker/compose.yaml. Without arguments it serves port 80.
// Otherwise it fetches its last argument, as wget does.
package main

import (
	"fmt"
	"log"
	"net/http"
	"os"
	"sync/atomic"
)

func main() {
	if len(os.Args) > 1 {
		res, err := http.Get(os.Args[len(os.Args)-1])
		if err != nil {
			log.Fatal(err)
		}
		if fmt.Println(res.Status); res.StatusCode != http.StatusOK {
			os.Exit(1)
		}
		return
	}
	var sick atomic.Bool
	http.HandleFunc("/sick", func(http.ResponseWriter, *http.Request) { sick.Store(true) })
	http.HandleFunc("/well", func(http.ResponseWriter, *http.Request) { sick.Store(false) })
	http.HandleFunc("/crash", func(http.ResponseWriter, *http.Request) { os.Exit(3) })
	http.HandleFunc("/", func(w http.ResponseWriter, _ *http.Request) {
		if sick.Load() {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	})
	log.Fatal(http.ListenAndServe(":80", nil))
}
