package transport

// peerState is what tests look at of a peer.
type peerState struct {
	addr          string
	connected     bool   // the control stream is open
	lastError     string // why it is not connected; "" if it is connected, or before the first attempt
	control, bulk outboxState
	forwardBytes  int // of the requests on the forward stream that are not answered yet
}

type outboxState struct {
	dropped     uint64 // messages
	queuedBytes int
}

// peerStates describes all peers, in order of ids.
func (c *Client) peerStates() []peerState {
	var out []peerState
	for _, id := range c.Peers() {
		if p := c.pool.peer(id); p != nil {
			out = append(out, p.state())
		}
	}
	return out
}

func (p *peer) state() peerState {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.forward.mu.Lock()
	defer p.forward.mu.Unlock()
	return peerState{addr: p.addr, connected: p.conn != nil, lastError: p.lastErr, control: p.control.state(), bulk: p.bulk.state(),
		forwardBytes: p.forward.bytes}
}

func (o *outbox) state() outboxState {
	o.mu.Lock()
	defer o.mu.Unlock()
	return outboxState{o.dropped, o.queue.bytes}
}
