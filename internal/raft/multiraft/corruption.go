package multiraft

// corruption tracks the corruption that a running replica knows of. Corrupt records can be repaired, so they only make
// the replica ineligible for a while. A corrupt log also puts it in quarantine, which ends with fencing. The zero value
// is a sound replica.
//
// Invariant: takeDue reports a quarantine once. Only that ends it.
type corruption struct {
	unfit    bool          // the replica should not lead
	damage   *DamagedError // the reason for the quarantine; nil if there is none
	deadline uint64        // the tick at which the quarantine ends at the latest
}

// ineligible says whether the replica should not lead, because its records or its log are corrupt.
func (c *corruption) ineligible() bool { return c.unfit }

// setIneligible sets whether the replica should not lead.
func (c *corruption) setIneligible(ineligible bool) (changed bool) {
	changed = c.unfit != ineligible
	c.unfit = ineligible
	return changed
}

// quarantine makes the replica ineligible, and gives it until the tick deadline to transfer its leadership.
func (c *corruption) quarantine(damage *DamagedError, deadline uint64) {
	c.unfit = true
	c.damage = damage
	c.deadline = deadline
}

// quarantined says whether the replica is yet to be fenced.
func (c *corruption) quarantined() bool { return c.damage != nil }

// takeDue ends the quarantine once the replica does not lead, or once its time is up. It returns the damage for which
// the replica must be fenced now, or nil.
func (c *corruption) takeDue(leads bool, now uint64) *DamagedError {
	if leads && now < c.deadline {
		return nil
	}

	damage := c.damage
	c.damage = nil
	return damage
}
