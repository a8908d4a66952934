package leadership

import "testing"

func sick(node int32, healthy ...int32) change {
	return func(r *replica) { r.NodeHealth = NodeHealth{Degraded: []int32{node}, Healthy: healthy} }
}

func TestASickNodeLeadsOnlyWithoutASoundMajority(t *testing.T) {
	noPulses := node(1, Connected)
	ledBy3 := func(r *replica) { r.Leader, r.heardTerm, r.Nodes = 3, 0, nil }
	for _, c := range []struct {
		name  string
		given []change
		ticks int
		want  string
	}{
		{"it hands over at once, and does not sleep", []change{leads, sick(2, 1, 3)}, 15, "1 tick, transfer to 1; 2-15 tick"},
		{"it stays while another node is down", []change{leads, sick(2, 1)}, 15, "1-10 tick; 11 sleep"},
		{"it does not campaign", []change{noLeader, sick(2, 1, 3)}, 29, "1-9 nothing; 10 forget the leader; 11-29 nothing"},
		{"unless another node is down", []change{noLeader, sick(2, 1)}, 29, "1-29 tick"},
		{"it gets no leadership", []change{leads, fullDisk, sick(1, 2, 3)}, 21, "1-20 tick; 21 tick, transfer to 3"},
		{"it keeps no group awake as a follower", []change{leads, sick(1, 2, 3)}, 15, "1-10 tick; 11 sleep"},
		{"a follower deposes it, and seldom again", []change{noPulses, sick(1, 2, 3)}, 310, "1-9 tick; 10 tick, depose; 11-309 tick; 310 tick, depose"},
		{"the second follower waits for the first", []change{ledBy3, sick(3, 1, 2)}, 13, "1-12 tick; 13 tick, depose"},
		{"none does while another node is down", []change{noPulses, sick(1, 2)}, 60, "1-60 tick"},
	} {
		if got := with(c.given).play(c.ticks); got != c.want {
			t.Errorf("%s:\n got %s\nwant %s", c.name, got, c.want)
		}
	}
}

func TestAFollowerSoonCampaignsIfTheOneThatDeposedHasNotWon(t *testing.T) {
	r := with([]change{node(1, Connected), sick(1, 2, 3)})
	r.play(9)
	r.Now, r.Term, r.Leader = 0, 8, 0
	if got, want := r.play(4), "1-3 tick; 4 tick, campaign"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
