package leadership

import "testing"

func successor(id uint64) change { return func(r *replica) { r.Successor = id } }

func TestWhoGetsALeadership(t *testing.T) {
	for _, c := range []struct {
		name  string
		given []change
		want  uint64
	}{
		{"the lowest id wins a tie", nil, 1},
		{"unless there is a successor", []change{successor(3)}, 3},
		{"which must not be behind", []change{successor(3), match(1, 39)}, 1},
		{"whatever its id", []change{successor(1), match(0, 39)}, 3},
		{"unless the others are too", []change{successor(3), match(0, 29), match(1, 29)}, 3},
		{"a silent successor is passed over", []change{successor(3), silent(1)}, 1},
		{"and so is an ineligible one", []change{successor(3), reports(3)}, 1},
		{"and one whose node has just died", []change{successor(3), node(3, Down)}, 1},
		{"the longest log does not help a dead node", []change{node(1, Down), match(1, 20)}, 3},
	} {
		r := with(append([]change{leads, match(0, 40), match(1, 40)}, c.given...))
		if d := r.TransferAsked(&r.Observation, anyNode, Shutdown); d.To != c.want {
			t.Errorf("%s: got %s, want a transfer to %d", c.name, d.text(), c.want)
		}
	}
}
