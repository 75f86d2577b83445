package api

import "time"

// Plain returns the configuration of a server without loops.
func Plain(c Config) Config {
	c.plain = true
	return c
}

// ScanSilent and ScanMailboxes run one scan, and return the pause that follows it.
func ScanSilent(n Node) time.Duration {
	_, pause := scanSilent(n)
	return pause
}

func ScanMailboxes(n Node) time.Duration {
	_, pause := scanMailboxes(n)
	return pause
}

// ListedConns returns the size of the server's table of connections.
func (s *Server) ListedConns() int {
	s.conns.mu.Lock()
	defer s.conns.mu.Unlock()
	return len(s.conns.entries)
}
