package raftstore

import "github.com/hashicorp/raft"

// A snapshot of a machine freezes its disk, for seconds or minutes. A voter that has others beside it
// makes way for them and exits. A sole voter waits: nobody could take over, and it could not start again.

// IsSoleVoter reports whether this node has the only vote. It does not wait for Raft's main loop.
func (s *Store) IsSoleVoter() bool {
	votes := false
	for _, server := range s.raft.GetConfiguration().Configuration().Servers {
		if server.Suffrage != raft.Voter {
			continue
		}
		if server.ID != s.self {
			return false
		}
		votes = true
	}
	return votes
}

// WaitsForDisk reports whether this node is the sole voter and its disk hangs. It commits nothing
// meanwhile, but it is not stuck.
func (s *Store) WaitsForDisk() bool { return s.disk.Waiting() }

func (s *Store) logDiskWait(waiting bool) {
	if !waiting {
		s.cfg.Logger.Info("the disk responds again, and this node takes writes")
		return
	}
	s.cfg.Logger.Warn("the disk does not respond; as the only voter, this node waits for it, serves reads, refuses writes and expires no lease; "+
		"check the disk unless a snapshot has frozen it", "data_dir", s.cfg.Dir.Path())
}
