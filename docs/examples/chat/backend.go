package main

import (
	"embed"
	"encoding/json"
	"io/fs"
	"net/http"
	"slices"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/clientsdk/js"
)

const (
	namespace      = "chat"
	ticketLifetime = 5 * time.Minute
	banDuration    = time.Minute
)

// user is a row of the application's own database.
type user struct {
	ID        string   `json:"id"` // from the login provider; the owner of the user's leases
	Name      string   `json:"name"`
	Rooms     []string `json:"rooms"`
	Friends   []string `json:"friends"`
	Moderator bool     `json:"moderator"` // may ban others
}

const ann, bob, cleo, dev, jose = "ann+chat@example.org", "auth0|5f7c", "o'brien@example.org", "dev#EXT#@example.org", "josé garcía"

var users = []user{
	{ann, "Ann", []string{"lobby", "Büro 2/14", "private-ann"}, []string{bob, cleo, dev, jose}, true},
	{bob, "Bob", []string{"lobby", "Büro 2/14"}, []string{ann, cleo}, false},
	{cleo, "Cleo", []string{"lobby", "Büro 2/14", "private-ann"}, []string{ann, bob}, false},
	{dev, "Dev", []string{"lobby"}, []string{ann}, false},
	{jose, "José", []string{"lobby", "Büro 2/14"}, []string{ann}, false},
}

//go:embed static
var static embed.FS

// backend serves the page, signs tickets, bans users and keeps the rooms' history. Presence and live messages do not pass through it.
type backend struct {
	key     []byte            // private, in PEM
	nodes   []string          // the URLs to which browsers connect
	cluster *clientsdk.Client // for bans
	history history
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
	mux.HandleFunc("POST /ban", b.ban)
	mux.HandleFunc("GET /lines", b.inRoom(b.history.list))
	mux.HandleFunc("POST /lines", b.inRoom(b.history.add))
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
	ticket, err := clientsdk.SignTicket(b.key, clientsdk.TicketClaims{
		Namespace: namespace,
		Owner:     u.ID,
		TTL:       ticketLifetime,
		Join:      u.Rooms,
		Follow:    u.Friends,
		Send:      u.Friends,
		Profile:   map[string]string{"name": u.Name},
	})
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "application/jwt")
	_, _ = w.Write([]byte(ticket))
}

// ban ends the sessions of an owner, and keeps the owner out for banDuration.
func (b *backend) ban(w http.ResponseWriter, r *http.Request) {
	u, ok := signedIn(r)
	if !ok || !u.Moderator {
		http.Error(w, "only a moderator may ban", http.StatusForbidden)
		return
	}
	ban := wire.Ban{Owner: r.URL.Query().Get("owner"), Until: wire.Time(time.Now().Add(banDuration).UnixMilli()), Reason: u.Name + " has banned you"}
	if _, err := b.cluster.Ban(r.Context(), ban); err != nil {
		http.Error(w, err.Error(), http.StatusBadGateway)
	}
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
