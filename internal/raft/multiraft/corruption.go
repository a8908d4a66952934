package multiraft

// corruption tracks the corruption that a running replica knows of. Corrupt records can be repaired, so they only make
// the replica ineligible for a while. A corrupt log also puts it in quarantine, which ends with fencing. The zero value
// is an intact replica.
//
// Invariant: a replica whose log is corrupt never becomes eligible again.
type corruption struct {
	records  bool          // the state machine has reported corrupt records
	damage   *DamagedError // the reason for the quarantine; nil if there is none
	deadline uint64        // the tick at which the quarantine ends at the latest
}

// ineligible says whether the replica should not lead, because its records or its log are corrupt.
func (c *corruption) ineligible() bool { return c.records || c.damage != nil }

// setIneligible sets whether the records are corrupt, and reports whether that has changed the result of ineligible.
func (c *corruption) setIneligible(ineligible bool) (changed bool) {
	before := c.ineligible()
	c.records = ineligible
	return c.ineligible() != before
}

// quarantine makes the replica ineligible, and gives it until the tick deadline to transfer its leadership.
func (c *corruption) quarantine(damage *DamagedError, deadline uint64) {
	c.damage = damage
	c.deadline = deadline
}

// due returns the damage for which the replica must be fenced now, or nil. That is once it does not lead, or once the
// time of its quarantine is up.
func (c *corruption) due(leads bool, now uint64) *DamagedError {
	if leads && now < c.deadline {
		return nil
	}
	return c.damage
}
