package tables

// The tables. Each comment says what one record holds.
//
// The numbers are in the Raft log, in state.db and in backups. Never change or reuse one.
const (
	Cursor        uint8 = 1  // how far the leader has evaluated the events
	OpenIncidents uint8 = 2  // an open incident
	History       uint8 = 3  // an ended incident
	Dismissals    uint8 = 4  // a request to end an open incident
	Expectations  uint8 = 5  // a declared service, instance, machine or job; the registry reads the keys
	Silences      uint8 = 6  // a silence, in force or planned
	Receivers     uint8 = 7  // what a receiver has been sent, or the list of the leader's receivers
	Jobs          uint8 = 8  // a job's settings and runs
	Drains        uint8 = 9  // a drain that outlasts its lease; the registry reads the keys
	RunHeartbeats uint8 = 10 // the last heartbeats of a job's runs
	Startups      uint8 = 11 // a program that has never passed its check
	Coverage      uint8 = 12 // for which times the incidents are complete
	Phases        uint8 = 13 // when a subject was down without an open incident, or did not have to run
	RunCounts     uint8 = 14 // a job's good and bad runs by day; the registry writes the values
	Lifetimes     uint8 = 15 // since when a service, a machine or a job exists, and when it was switched off
)
