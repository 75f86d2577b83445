//go:build race

package storetest

// raceDetector says that the race detector is on, which makes the tests ten times
// slower.
const raceDetector = true
