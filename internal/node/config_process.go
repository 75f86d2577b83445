package node

import "errors"

// CheckListenAddr checks an address of the process by the rule for the node's own addresses.
func CheckListenAddr(setting, addr string) error { return requireHostPort(setting, addr) }

// CheckStart returns what [Open] would say against the settings. Unlike [CheckConfig] it accepts
// all that Open only warns of.
func CheckStart(c Config) error {
	c.withDefaults()
	if err := c.validate(); err != nil {
		return err
	}
	_, err := c.loadCredentials(nil)
	return errors.Join(err, c.checkAuditPath())
}
