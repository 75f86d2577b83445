package main

import (
	"encoding/json"
	"net/http"
	"slices"
	"sync"
	"time"
)

const (
	maxLines     = 100 // per room
	maxLineBytes = 16 << 10
)

type line struct {
	ID     string    `json:"id"` // chosen by the sender's page
	Text   string    `json:"text"`
	From   string    `json:"from"`
	SentAt time.Time `json:"sentAt"`
}

// history keeps the last lines of each room, for pages that have missed them.
// A real application uses its database.
type history struct {
	mu    sync.Mutex
	rooms map[string][]line
}

// add stores a line once, although a page repeats a request whose response it has missed.
func (h *history) add(w http.ResponseWriter, r *http.Request, u user, room string) {
	var l line
	if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxLineBytes)).Decode(&l); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	l.From, l.SentAt = u.ID, time.Now()
	h.mu.Lock()
	defer h.mu.Unlock()

	lines := h.rooms[room]
	if slices.ContainsFunc(lines, func(old line) bool { return old.From == l.From && old.ID == l.ID }) {
		return
	}
	h.rooms[room] = append(lines[max(0, len(lines)+1-maxLines):], l)
}

func (h *history) list(w http.ResponseWriter, _ *http.Request, _ user, room string) {
	h.mu.Lock()
	lines := append([]line{}, h.rooms[room]...)
	h.mu.Unlock()
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(lines)
}

// inRoom refuses a request unless its user may join the room that it names, and is not banned.
func (b *backend) inRoom(handle func(w http.ResponseWriter, r *http.Request, u user, room string)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		u, _ := signedIn(r)
		room := r.URL.Query().Get("room")
		allowed := slices.Contains(u.Rooms, room)
		for ban, err := range b.cluster.Bans(r.Context(), u.ID) {
			if err != nil {
				http.Error(w, err.Error(), http.StatusBadGateway)
				return
			}
			allowed = allowed && (int64(ban.Until) < time.Now().UnixMilli() || ban.Room != "" && ban.Room != room)
		}
		if !allowed {
			http.Error(w, "you are not a member of this room", http.StatusForbidden)
			return
		}
		handle(w, r, u, room)
	}
}
