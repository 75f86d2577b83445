package main

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"os/exec"
	"path/filepath"
	"strconv"
	"time"

	"github.com/rollcall/rollcall/internal/loadgen/driver"
	"github.com/rollcall/rollcall/internal/localcluster"
)

const (
	roomSize = 20

	// Paths in a checkout.
	peopleDir = "internal/tools/peers/people"
	jsBundle  = "clientsdk/js/dist/rollcall.js"
)

// person is one user with one WebSocket.
type person struct {
	name  string
	Host  string `json:"host"`
	Room  string `json:"room"`
	Token string `json:"token"`
}

// arrivalOrder says how people fill their rooms. Its value ends the label of an entry.
type arrivalOrder string

const (
	allRoomsAtOnce arrivalOrder = "all rooms at once" // each arrival is in another room than the last
	roomByRoom     arrivalOrder = "room by room"      // a room is full before the next one gets anybody
)

// place returns the room and the seat of the person who arrives at an index.
func (o arrivalOrder) place(index, rooms int) (room, seat int) {
	if o == roomByRoom {
		return index / roomSize, index % roomSize
	}
	return index % rooms, index / rooms
}

// newPeople returns people in the order of their arrival. It spreads each room over the hosts.
func newPeople(rooms int, order arrivalOrder, hosts []string) (people []*person) {
	for i := range rooms * roomSize {
		room, seat := order.place(i, rooms)
		people = append(people, &person{
			name: "person-" + strconv.Itoa(i),
			Room: "room-" + strconv.Itoa(room),
			Host: hosts[(room+seat)%len(hosts)],
		})
	}
	return people
}

// signJWT returns a token that is valid for half an hour, so no client renews it during a
// measurement. claims are members of a JSON object.
func signJWT(algorithm, claims string, sign func([]byte) []byte) string {
	encode := base64.RawURLEncoding.AppendEncode
	token := encode(nil, fmt.Appendf(nil, `{"alg":%q,"typ":"JWT"}`, algorithm))
	token = encode(append(token, '.'), fmt.Appendf(nil, `{%s,"exp":%d}`, claims, time.Now().Add(30*time.Minute).Unix()))
	signature := sign(token)
	return string(encode(append(token, '.'), signature))
}

// plan is the first line that people/driver.mjs reads.
type plan struct {
	Product  string    `json:"product"`
	Module   string    `json:"module"` // path of rollcall's client
	AtOnce   int       `json:"atOnce"`
	RoomSize int       `json:"roomSize"`
	People   []*person `json:"people"`
}

// observations are the responses of people/driver.mjs.
type observations struct {
	Took       []float64 // milliseconds of each join
	Left       []string  // names of the people whom somebody saw leave
	Incomplete int       // people whose list is not the whole room
}

// peopleProcess is one Node.js process that runs people/driver.mjs.
type peopleProcess struct {
	*localcluster.Process
	requests  *json.Encoder
	responses *json.Decoder
	observed  observations
}

// startPeople starts a process that the caller kills, also after an error.
func (b *bench) startPeople(ctx context.Context, name string) (*peopleProcess, error) {
	p := &peopleProcess{Process: &localcluster.Process{Name: name, LogFile: filepath.Join(b.place.dir, name+".log")}}
	cmd := exec.CommandContext(ctx, "node", filepath.Join(b.checkout, peopleDir, "driver.mjs"))
	in, err := cmd.StdinPipe()
	if err != nil {
		return p, err
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return p, err
	}

	p.requests, p.responses = json.NewEncoder(in), json.NewDecoder(out)
	return p, p.Start(cmd)
}

// call sends one line, and adds the response to the observations.
func (p *peopleProcess) call(request any) error {
	err := p.requests.Encode(request)
	if err == nil {
		err = p.responses.Decode(&p.observed)
	}
	if err != nil {
		return fmt.Errorf("%s: %w\n%s", p.Name, err, p.LogTail())
	}
	return nil
}

// callAll sends a line to all processes at once, and waits for their responses.
func callAll(ctx context.Context, processes []*peopleProcess, request string) error {
	return driver.RunAll(ctx, len(processes), func(_ context.Context, i int) error { return processes[i].call(request) })
}
