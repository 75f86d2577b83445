package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/procfs"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/localcluster"
)

const (
	oursInRooms     = "rollcall"
	theirsInRooms   = "Centrifugo, three nodes and one Redis"
	meansMembership = "the device and its membership are on the disks of a majority"
	meansCentrifugo = "in the memory of one Redis"

	crowdFactor    = 3 // a crowd has that many times the people of the workload presence
	crowdProcesses = 6

	// arrivalTail is how long after the last arrival CPU time still counts towards the
	// arrivals, because their events and writes are still on the way.
	arrivalTail = 2 * time.Second
)

var errRooms = errors.New("the rooms did not stay complete")

// chatServer is a system that tells people who is in their room.
type chatServer interface {
	server

	// invite returns the people of that many rooms, each with a token for their room as an
	// application's backend signs it, and the client that they use.
	invite(ctx context.Context, rooms int, order arrivalOrder) (plan, error)

	// idleCycle returns a time that covers whole periods of all default timers of a connection.
	// People arrive in a burst, so any other time would count too many or too few of them.
	idleCycle() time.Duration
}

func presenceWorkload() *workload {
	compare := func(work string, order arrivalOrder, column int, unit string) ratio {
		return ratio{
			work:      work,
			ours:      order.label(oursInRooms),
			theirs:    order.label(theirsInRooms),
			peer:      "Centrifugo*",
			column:    column,
			unit:      unit,
			lowerWins: column > 0,
		}
	}

	return &workload{
		name:  "presence",
		title: "People in rooms",
		about: "4,000 people in one Node.js process, 64 at a time, each connect with a JWT, join a room of 20 that is spread over the nodes, and get its list. " +
			"They fill all rooms at once, or room by room. CPU time counts towards the arrivals until 2 s after the last one. " +
			"In the first order, everybody is then idle for one cycle of the product's timers. " +
			"Memory is the growth of the resident memory of all server processes until the end.",
		columns: []column{
			{"arrivals per second: median (min; max)", formatCount},
			{"p99", formatMillis},
			{"server CPU per arrival", formatMicros},
			{"client CPU per arrival", formatMicros},
			{"server CPU while idle, of one core", formatPercent},
			{"server bytes per person", formatCount},
		},
		entries: slices.Concat(chatEntries(allRoomsAtOnce, measurePresence), chatEntries(roomByRoom, measureArrivals)),
		ratios: []ratio{
			compare("people join rooms of 20, all rooms at once", allRoomsAtOnce, 0, "/s"),
			compare("server CPU per arrival, all rooms at once", allRoomsAtOnce, 2, ""),
			compare("client CPU per arrival, all rooms at once", allRoomsAtOnce, 3, ""),
			compare("people join rooms of 20, room by room", roomByRoom, 0, "/s"),
			compare("server CPU per arrival, room by room", roomByRoom, 2, ""),
			compare("client CPU per arrival, room by room", roomByRoom, 3, ""),
			compare("server CPU for 4,000 idle people", allRoomsAtOnce, 4, ""),
			compare("server memory per person", allRoomsAtOnce, 5, " B"),
		},
	}
}

func crowdWorkload() *workload {
	return &workload{
		name:  "crowd",
		title: "A crowd arrives",
		about: "12,000 people arrive in the same way from six processes, each with 64 at a time, which saturates a small machine. " +
			"They stay for one cycle of the product's timers. Nobody leaves, so nobody should be seen to.",
		columns: []column{
			{"all have arrived after: median (min; max)", formatSeconds},
			{"p99 of an arrival", formatMillis},
			{"people who were seen to leave", formatCount},
			{"incomplete lists at the end", formatCount},
		},
		entries:   chatEntries(allRoomsAtOnce, measureCrowd),
		onRequest: true,
	}
}

// label returns the label of a system's entry with this order.
func (o arrivalOrder) label(system string) string { return system + ", " + string(o) }

// chatMeasurement measures people who arrive in an order.
type chatMeasurement func(context.Context, *bench, chatServer, arrivalOrder) (sample, error)

// chatEntries returns an entry for each system. Each gets servers of its own, on which no earlier people linger.
func chatEntries(order arrivalOrder, measure chatMeasurement) []*entry {
	inOrder := on(func(ctx context.Context, b *bench, s chatServer) (sample, error) {
		return measure(ctx, b, s, order)
	})

	return []*entry{
		{rollcallPeer.afresh(), order.label(oursInRooms), jsClient, meansMembership, inOrder},
		{centrifugoPeer.afresh(), order.label(theirsInRooms), centrifugeJS, meansCentrifugo, inOrder},
	}
}

func measurePresence(ctx context.Context, b *bench, s chatServer, order arrivalOrder) (sample, error) {
	v, err := b.visitRooms(ctx, s, party{rooms: b.size.rooms, order: order, processes: 1, stay: s.idleCycle()})
	if err != nil {
		return nil, err
	}

	idlePercent := 100 * float64(v.idled.servers-v.arrived.servers) / float64(v.idled.at.Sub(v.arrived.at))
	bytesPerPerson := (v.idled.resident - v.empty.resident) / float64(len(v.Took))
	return append(v.arrivalFigures(), idlePercent, bytesPerPerson), v.checkRooms()
}

// measureArrivals is measurePresence without the idle time, which takes longest.
func measureArrivals(ctx context.Context, b *bench, s chatServer, order arrivalOrder) (sample, error) {
	v, err := b.visitRooms(ctx, s, party{rooms: b.size.rooms, order: order, processes: 1})
	if err != nil {
		return nil, err
	}
	return append(v.arrivalFigures(), unknown, unknown), v.checkRooms()
}

func measureCrowd(ctx context.Context, b *bench, s chatServer, order arrivalOrder) (sample, error) {
	crowd := party{rooms: crowdFactor * b.size.rooms, order: order, processes: crowdProcesses, stay: s.idleCycle()}
	v, err := b.visitRooms(ctx, s, crowd)
	if err != nil {
		return nil, err
	}
	return sample{v.arrivals.Seconds(), v.p99(), float64(len(v.Left)), float64(v.Incomplete)}, nil
}

// party describes the people of a visit.
type party struct {
	rooms     int
	order     arrivalOrder
	processes int           // among which the people are divided
	stay      time.Duration // for which they are idle after the arrivals
}

// visit is the record of people who arrived and stayed for a while.
type visit struct {
	observations                        // of all processes, sorted
	arrivals              time.Duration // until the last person had a list
	empty, arrived, idled usage
}

func (v *visit) p99() float64 { return v.Took[len(v.Took)*99/100] }

// arrivalFigures returns the rate and the p99 of the arrivals, and the CPU time of servers and clients for each.
func (v *visit) arrivalFigures() sample {
	people := float64(len(v.Took))
	return sample{
		people / v.arrivals.Seconds(),
		v.p99(),
		float64((v.arrived.servers - v.empty.servers).Microseconds()) / people,
		float64((v.arrived.clients - v.empty.clients).Microseconds()) / people,
	}
}

// checkRooms fails unless everybody has the whole list of their room, and nobody was seen to leave.
func (v *visit) checkRooms() error {
	if len(v.Left) > 0 || v.Incomplete > 0 {
		return fmt.Errorf("%w: %d people were seen to leave, and %d have an incomplete list", errRooms, len(v.Left), v.Incomplete)
	}
	return nil
}

// visitRooms fills rooms with people.
func (b *bench) visitRooms(ctx context.Context, s chatServer, guests party) (*visit, error) {
	whole, err := s.invite(ctx, guests.rooms, guests.order)
	if err != nil {
		return nil, err
	}
	whole.AtOnce, whole.RoomSize = b.size.joiners, roomSize

	var all []*peopleProcess
	for people := range slices.Chunk(whole.People, len(whole.People)/guests.processes) {
		p, err := b.startPeople(ctx, "people"+strconv.Itoa(len(all)))
		defer p.Kill()
		if err != nil {
			return nil, err
		}
		part := whole
		part.People = people
		if err := p.call(part); err != nil {
			return nil, err
		}
		all = append(all, p)
	}

	v := &visit{}
	if v.empty, err = readUsage(ctx, 0, s, all); err != nil {
		return nil, err
	}
	if err := callAll(ctx, all, "arrive"); err != nil {
		return nil, err
	}
	v.arrivals = time.Since(v.empty.at)
	if v.arrived, err = readUsage(ctx, arrivalTail, s, all); err != nil {
		return nil, err
	}
	if v.idled, err = readUsage(ctx, min(guests.stay, b.size.maxIdle), s, all); err != nil {
		return nil, err
	}
	if err := callAll(ctx, all, "report"); err != nil {
		return nil, err
	}

	for _, p := range all {
		v.Took, v.Left = append(v.Took, p.observed.Took...), append(v.Left, p.observed.Left...)
		v.Incomplete += p.observed.Incomplete
	}
	slices.Sort(v.Took)
	slices.Sort(v.Left)
	v.Left = slices.Compact(v.Left)
	return v, nil
}

// usage is the state of the counters at one moment.
type usage struct {
	at               time.Time
	servers, clients time.Duration // CPU time
	resident         float64       // bytes of all servers
}

// readUsage reads the counters after a delay.
func readUsage(ctx context.Context, delay time.Duration, s server, people []*peopleProcess) (u usage, err error) {
	if err := backoff.Wait(ctx, delay); err != nil {
		return u, err
	}

	u.at = time.Now()
	for _, p := range s.nodes() {
		status, err := readProc(p, procfs.Proc.NewStatus)
		if err != nil {
			return u, err
		}
		u.resident += float64(status.VmRSS)
	}

	var clients []*localcluster.Process
	for _, p := range people {
		clients = append(clients, p.Process)
	}
	if u.clients, err = cpuTime(clients); err != nil {
		return u, err
	}
	u.servers, err = cpuTime(s.nodes())
	return u, err
}

// namePeople puts the number of people in a run into the workload's texts, which name the default.
func (w *workload) namePeople(people int) {
	count := func(n int) string { return formatCount(float64(n)) }
	sizes := strings.NewReplacer(
		count(fullPeople)+" people", count(people)+" people",
		count(fullPeople)+" idle people", count(people)+" idle people",
		count(crowdFactor*fullPeople)+" people", count(crowdFactor*people)+" people",
	)

	w.about = sizes.Replace(w.about)
	for i := range w.ratios {
		w.ratios[i].work = sizes.Replace(w.ratios[i].work)
	}
}
