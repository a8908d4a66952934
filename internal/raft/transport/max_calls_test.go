package transport

import "testing"

// A node with LeastCalls announces no limit.
func TestTheSmallestNodeDecidesTheLimitOnCalls(t *testing.T) {
	accepting := func(id int32, calls int) *testNode {
		return newNode(t, id, func(c *Config, _ *recorder) { c.MaxCalls = calls })
	}
	self := accepting(1, 4*LeastCalls)
	for _, c := range []struct {
		peer        int32
		calls, want int
	}{{2, 8 * LeastCalls, 4 * LeastCalls}, {3, 2 * LeastCalls, 2 * LeastCalls}, {4, 0, LeastCalls}} {
		self.connect(accepting(c.peer, c.calls).started())
		if got := self.cl.MaxCalls(); got != c.want {
			t.Errorf("with a peer that accepts %d calls, the limit is %d, want %d", c.calls, got, c.want)
		}
	}

	self.cl.RemovePeer(4)
	if got := self.cl.MaxCalls(); got != 2*LeastCalls {
		t.Errorf("after the smallest node has left, the limit is %d", got)
	}
}
