package client

import (
	"context"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	// failoverTimeout is how long a node may take to accept a connection, or stay silent while its response is due.
	// docs/clients.md advises it under "Timeouts for fast failover".
	failoverTimeout = 3 * time.Second
	// failoverRequestWait is how long a node may wait on behalf of a request, such as ListOffsets. It adds to the timeout.
	failoverRequestWait = 2 * time.Second
)

// UseFastFailover replaces Client and Admin with clients that give up a vanished node within seconds, and closes the
// replaced client. It suits readers that retry on their own. A slow link or a quota does not make them time out.
func (s *Cluster) UseFastFailover() error {
	dial, _ := s.Client.OptValue(kgo.Dialer).(func(context.Context, string, string) (net.Conn, error))
	dialer := &failoverDialer{dial: dial}

	options := append(slices.Clone(s.Client.Opts()),
		kgo.Dialer(dialer.connect), kgo.WithHooks(dialer), kgo.RequestTimeoutOverhead(failoverTimeout))
	quick, err := kgo.NewClient(options...)
	if err != nil {
		return err
	}

	s.Client.Close()
	s.Client = quick
	s.Admin = kadm.NewClient(quick)
	s.Admin.SetTimeoutMillis(int32(failoverRequestWait.Milliseconds()))
	return nil
}

// failoverDialer makes connections whose read deadlines count only the time in which a node could send and does not.
type failoverDialer struct {
	dial DialFunc

	mu             sync.Mutex
	throttledUntil time.Time
}

// connect implements kgo.Dialer.
func (d *failoverDialer) connect(ctx context.Context, network, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, failoverTimeout)
	defer cancel()

	conn, err := d.dial(ctx, network, address)
	if err != nil {
		return nil, err
	}
	return &failoverConn{Conn: conn, dialer: d}, nil
}

// OnBrokerThrottle implements kgo.HookBrokerThrottle. A node does not read the requests that a throttled client has sent
// already (KIP-219), so their responses are due that much later.
func (d *failoverDialer) OnBrokerThrottle(_ kgo.BrokerMetadata, interval time.Duration, _ bool) {
	d.mu.Lock()
	defer d.mu.Unlock()

	end := time.Now().Add(interval)
	if end.After(d.throttledUntil) {
		d.throttledUntil = end
	}
}

func (d *failoverDialer) remainingThrottle() time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	return max(time.Until(d.throttledUntil), 0)
}

// failoverConn postpones its read deadline while a quota applies, and while bytes arrive.
type failoverConn struct {
	net.Conn
	dialer *failoverDialer

	mu       sync.Mutex
	deadline time.Time
}

// SetReadDeadline implements net.Conn. The Kafka client cancels a read with a deadline that has passed, which stays as it is.
func (c *failoverConn) SetReadDeadline(deadline time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()

	if deadline.After(time.Now()) {
		deadline = deadline.Add(c.dialer.remainingThrottle())
	}
	c.deadline = deadline
	return c.Conn.SetReadDeadline(deadline)
}

// Read implements net.Conn.
func (c *failoverConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if err != nil {
		return n, err
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	left := time.Until(c.deadline)
	if left <= 0 || left >= failoverTimeout {
		return n, nil
	}
	c.deadline = time.Now().Add(failoverTimeout)
	return n, c.Conn.SetReadDeadline(c.deadline)
}
