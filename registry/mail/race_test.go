//go:build race

package mail_test

// raceDetector says that the race detector is on, with which tests are ten times slower
// and take more memory.
const raceDetector = true
