package datadir

// journalRules is the rules level from which there is a journal. Releases that would
// overlook the journal refuse a directory of this level.
const journalRules = 3

// Rules returns the rules level of the state.
func (d *Dir) Rules() uint32 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.node.Rules
}

// SetRules stores durably the rules level of the state, so that a program that does not
// know this level refuses the directory. A journal exists only while the stored level is at
// least journalRules.
func (d *Dir) SetRules(level uint32) error {
	if level < journalRules {
		if err := d.log.RemoveJournal(); err != nil {
			return err
		}
	}

	err := d.update(func(f *nodeFile) error {
		f.Format = nodeFormatRules
		f.Rules = level
		return nil
	})
	d.log.WantJournal(d.Rules() >= journalRules)
	return err
}
