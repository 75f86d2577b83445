// Package chanlock has a lock for goroutines that wait for the disk while they hold it.
package chanlock

// Lock is held while its channel is full. Unlike a sync.Mutex, it lets a testing/synctest bubble
// see that a goroutine waits, so that tests can run a slow disk in virtual time.
type Lock chan struct{}

// New returns an unlocked lock.
func New() Lock { return make(Lock, 1) }

// Lock waits for the lock.
func (l Lock) Lock() { l <- struct{}{} }

// Unlock releases the lock. Any goroutine may call it.
func (l Lock) Unlock() { <-l }
