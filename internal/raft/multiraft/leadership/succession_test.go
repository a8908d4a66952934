package leadership

import "testing"

func successor(id uint64) change { return func(r *replica) { r.Successor = id } }

func TestWhoCampaignsFirst(t *testing.T) {
	ledBy3 := func(r *replica) { r.Leader = 3 }
	fiveVoters := func(r *replica) {
		r.Voters = []uint64{1, 2, 3, 4, 5}
		r.Members = append(r.Members, Member{4, 4}, Member{5, 5})
		r.Nodes[4] = Alive
		r.Nodes[5] = Alive
	}
	for _, c := range []struct {
		name  string
		given []change
		turn  uint64
	}{
		{"without a successor, the lowest id does", nil, 0},
		{"and a higher one waits", []change{ledBy3}, 1},
		{"the successor goes before a lower id", []change{ledBy3, successor(2)}, 0},
		{"which waits for it", []change{successor(3)}, 1},
		{"the others follow by id", []change{fiveVoters, ledBy3, successor(5)}, 2},
		{"the successor has only one turn", []change{fiveVoters, ledBy3, successor(1)}, 1},
		{"nobody waits for one that is down", []change{fiveVoters, successor(5), node(5, Down)}, 0},
		{"or degraded", []change{fiveVoters, successor(5), sick(5, 2, 3, 4)}, 0},
		{"or no voter", []change{fiveVoters, successor(5), func(r *replica) { r.Voters = r.Voters[:4] }}, 0},
	} {
		r := with(c.given)
		d := r.LeaderGone(&r.Observation, int32(r.Leader))
		if r.campaignFrom != c.turn*SuccessionTicks || d.Do.Has(Campaign) != (c.turn == 0) {
			t.Errorf("%s: %s, and campaigns from tick %d; want turn %d", c.name, d.text(), r.campaignFrom, c.turn)
		}
	}
}

func TestTheSuccessorDeposesADegradedLeaderFirst(t *testing.T) {
	r := with([]change{node(1, Connected), sick(1, 2, 3), successor(3)})
	if got, want := r.play(13), "1-12 tick; 13 tick, depose"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// The leader's log ended at index 30 two ticks ago, and ends at 40 now.
func TestWhoGetsALeadership(t *testing.T) {
	probed := func(r *replica) { r.Others[1].Replicating = false }
	for _, c := range []struct {
		name  string
		given []change
		why   Reason
		want  uint64
	}{
		{"the lowest id wins a tie", nil, Shutdown, 1},
		{"unless there is a successor", []change{successor(3)}, Shutdown, 3},
		{"it may be slightly behind", []change{successor(3), match(1, 30)}, Shutdown, 3},
		{"whatever its id", []change{successor(1), match(0, 30)}, Ineligible, 1},
		{"but not further", []change{successor(3), match(1, 29)}, Shutdown, 1},
		{"whatever its id is", []change{successor(1), match(0, 29)}, Shutdown, 3},
		{"unless the others are too", []change{successor(3), match(0, 29), match(1, 29)}, Shutdown, 3},
		{"it must be getting entries", []change{successor(3), match(1, 39), probed}, Shutdown, 1},
		{"after a disk stall it must not be behind", []change{successor(3), match(1, 39)}, DiskStall, 1},
		{"a silent successor is passed over", []change{successor(3), silent(1)}, Shutdown, 1},
		{"and so is an ineligible one", []change{successor(3), reports(3)}, Shutdown, 1},
		{"and one whose node has just died", []change{successor(3), node(3, Down)}, Shutdown, 1},
		{"the longest log does not help a dead node", []change{node(1, Down), match(1, 20)}, Shutdown, 3},
	} {
		r := with([]change{leads, busy})
		for _, r.LastIndex = range []uint64{20, 30, 40} {
			r.Tick(&r.Observation)
		}
		for _, given := range c.given {
			given(r)
		}
		if d := r.TransferAsked(&r.Observation, anyNode, c.why); d.To != c.want {
			t.Errorf("%s: got %s, want a transfer to %d", c.name, d.text(), c.want)
		}
	}
}
