package multiraft

import "testing"

func TestQuarantineEndsWithTheLeadershipOrAtItsDeadline(t *testing.T) {
	const deadline = 20
	damage := &DamagedError{Reason: "planted"}

	for _, tc := range []struct {
		name   string
		damage *DamagedError
		leads  bool
		now    uint64
		due    bool
	}{
		{name: "a sound follower", now: deadline},
		{name: "a sound leader", leads: true, now: deadline},
		{name: "a follower", damage: damage, due: true},
		{name: "a leader before the deadline", damage: damage, leads: true, now: deadline - 1},
		{name: "a leader at the deadline", damage: damage, leads: true, now: deadline, due: true},
	} {
		t.Run(tc.name, func(t *testing.T) {
			var c corruption
			corrupt := tc.damage != nil
			if corrupt {
				c.quarantine(tc.damage, deadline)
			}

			got := c.due(tc.leads, tc.now)
			if due := got == damage; due != tc.due {
				t.Errorf("due returned %v, want due: %v", got, tc.due)
			}
			if c.ineligible() != corrupt {
				t.Errorf("ineligible: %v, want %v", c.ineligible(), corrupt)
			}
		})
	}
}

func TestSettingEligibilityReportsChangesAndKeepsAQuarantine(t *testing.T) {
	for _, tc := range []struct {
		name                        string
		quarantined, before, wanted bool
		changed                     bool
	}{
		{name: "stays sound"},
		{name: "becomes corrupt", wanted: true, changed: true},
		{name: "stays corrupt", before: true, wanted: true},
		{name: "is repaired", before: true, changed: true},
		{name: "becomes corrupt in quarantine", quarantined: true, wanted: true},
		{name: "is repaired in quarantine", quarantined: true, before: true},
	} {
		t.Run(tc.name, func(t *testing.T) {
			var c corruption
			c.setIneligible(tc.before)
			if tc.quarantined {
				c.quarantine(&DamagedError{}, 1)
			}

			changed := c.setIneligible(tc.wanted)
			if changed != tc.changed || c.ineligible() != (tc.wanted || tc.quarantined) {
				t.Errorf("changed: %v, state: %+v", changed, c)
			}
		})
	}
}
