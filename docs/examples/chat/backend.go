package main

import (
	"crypto/ed25519"
	"embed"
	"encoding/json"
	"io/fs"
	"net/http"
	"slices"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"github.com/rollcall/rollcall/clientsdk/js"
)

const (
	namespace      = "chat"
	ticketLifetime = 5 * time.Minute
)

// user is a row of the application's own database. rollcall stores none of it.
type user struct {
	ID      string   `json:"id"` // from the login provider; the owner of the user's leases
	Name    string   `json:"name"`
	Rooms   []string `json:"rooms"`
	Friends []string `json:"friends"`
}

const ann, bob, cleo, dev = "ann+chat@example.org", "auth0|5f7c", "o'brien@example.org", "dev#EXT#@example.org"

var users = []user{
	{ann, "Ann", []string{"lobby", "design", "private-ann"}, []string{bob, cleo, dev}},
	{bob, "Bob", []string{"lobby", "design"}, []string{ann, cleo}},
	{cleo, "Cleo", []string{"lobby", "design", "private-ann"}, []string{ann, bob}},
	{dev, "Dev", []string{"lobby"}, []string{ann}},
}

//go:embed static
var static embed.FS

// backend serves the page and signs tickets. Presence and messages do not pass through it.
type backend struct {
	key   ed25519.PrivateKey
	nodes []string // the URLs to which browsers connect
}

func (b *backend) routes() http.Handler {
	page, _ := fs.Sub(static, "static") // the name is valid
	mux := http.NewServeMux()
	mux.Handle("GET /", http.FileServerFS(page))
	mux.HandleFunc("GET /rollcall.js", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/javascript")
		_, _ = w.Write(js.Module)
	})
	mux.HandleFunc("GET /directory", b.directory)
	mux.HandleFunc("POST /ticket", b.ticket)
	return mux
}

func (b *backend) directory(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(map[string]any{"nodes": b.nodes, "users": users})
}

// ticket responds with a JWT that says what the user may do.
func (b *backend) ticket(w http.ResponseWriter, r *http.Request) {
	u, ok := signedIn(r)
	if !ok {
		http.Error(w, "no such user", http.StatusUnauthorized)
		return
	}
	ticket, err := jwt.NewWithClaims(jwt.SigningMethodEdDSA, jwt.MapClaims{
		"aud":    "rollcall:" + namespace,
		"exp":    time.Now().Add(ticketLifetime).Unix(),
		"sub":    u.ID,
		"join":   u.Rooms,
		"follow": u.Friends,
		"send":   u.Friends,
	}).SignedString(b.key)
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "application/jwt")
	_, _ = w.Write([]byte(ticket))
}

// signedIn believes the name in the URL, so that each tab can be another person.
// A real application checks its session cookie here.
func signedIn(r *http.Request) (user, bool) {
	i := slices.IndexFunc(users, func(u user) bool { return u.Name == r.URL.Query().Get("user") })
	if i < 0 {
		return user{}, false
	}
	return users[i], true
}
