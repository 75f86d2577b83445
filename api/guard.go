package api

import "net/http"

// GuardHandler gives a handler outside a node the node's check of Host and Origin, without
// further allowed hosts or origins. A refused request gets 403 in plain text.
func GuardHandler(h http.Handler) http.Handler {
	g := newGate(nil)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if p := g.refuse(r); p != nil {
			http.Error(w, "the Host or Origin is foreign: use an IP address or localhost, and only pages of that address", p.Status)
			return
		}
		h.ServeHTTP(w, r)
	})
}
