//go:build !unix

package localcluster

import "fmt"

// Suspend fails, because this system has no SIGSTOP.
func (p *Process) Suspend() error {
	return fmt.Errorf("cannot pause %s: this system has no SIGSTOP", p.Name)
}
