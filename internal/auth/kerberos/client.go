package kerberos

import (
	"cmp"
	"context"
	"iter"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/sasl"

	"github.com/chronik-go/chronik/internal/config"
)

// ClientConfig says how a Client logs in. All of it is optional.
type ClientConfig struct {
	// Service is the first component of the brokers' principals. It defaults to kafka.
	Service string
	// Keytab is the path of the client's keys. Without it, the tickets come from the credential cache in the file Cache,
	// which defaults to the one that kinit writes.
	Keytab, Cache string
	// Principal is needed if the keytab has several. It may lack the realm.
	Principal string
	// Krb5Conf is the path of the file that names the KDCs. It has the same default as in DefaultRealm.
	Krb5Conf string
}

// Client is the SASL mechanism GSSAPI for franz-go. It reads its files for each login, so they may be replaced at any
// time. It keeps each broker's ticket, and replaces it at a login late in its lifetime. While that fails, it uses the old
// ticket. It has no goroutine, and is safe for concurrent use.
type Client struct {
	cfg   ClientConfig
	now   func() time.Time
	dns   resolver
	fetch func(ctx context.Context, id *identity, service string, hosts iter.Seq[string]) (credential, error)

	mu      sync.Mutex
	tickets map[ticketKey]*heldTicket
}

type ticketKey struct{ client, host string }

// maxTickets bounds the tickets that a Client keeps.
const maxTickets = 1024

// kdcPause is the shortest time between two requests for the same ticket.
const kdcPause = 5 * time.Second

// heldTicket is the ticket for one broker.
type heldTicket struct {
	// unconfirmed says that the broker has not accepted the latest login. Its key may have been replaced.
	unconfirmed atomic.Bool

	turn chan struct{} // It is a lock on the fields below, which a login can stop waiting for.
	credential
	asked   time.Time // when the KDC was last asked
	failure error     // of that request
}

// NewClient returns a client. It reads no file yet.
func NewClient(cfg ClientConfig) *Client {
	cfg.Service = cmp.Or(cfg.Service, config.DefaultKerberosService)
	return &Client{
		cfg: cfg, now: time.Now, dns: net.DefaultResolver, fetch: askKDC, tickets: map[ticketKey]*heldTicket{},
	}
}

// Check returns an error if the client's files can't be used. It contacts no KDC.
func (c *Client) Check() error {
	_, err := readIdentity(c.cfg)
	return err
}

// Name implements sasl.Mechanism.
func (*Client) Name() string { return config.GSSAPI }

// Authenticate implements sasl.Mechanism. The broker's principal has the host of addr, or else one of its other names.
func (c *Client) Authenticate(ctx context.Context, addr string) (sasl.Session, []byte, error) {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, nil, err
	}
	host = normalHost(host)

	id, err := readIdentity(c.cfg)
	if err != nil {
		return nil, nil, err
	}
	held := c.held(ticketKey{client: id.String(), host: host})
	ticket, err := c.ticket(ctx, held, id, host)
	if err != nil {
		return nil, nil, err
	}

	held.unconfirmed.Store(true)
	return initiate(id.Principal, ticket, func() { held.unconfirmed.Store(false) })
}

func (c *Client) held(key ticketKey) *heldTicket {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.tickets[key] == nil {
		if len(c.tickets) >= maxTickets {
			clear(c.tickets)
		}
		c.tickets[key] = &heldTicket{turn: make(chan struct{}, 1)}
	}
	return c.tickets[key]
}

// ticket returns a valid ticket for a broker.
func (c *Client) ticket(ctx context.Context, held *heldTicket, id *identity, host string) (credential, error) {
	select {
	case held.turn <- struct{}{}:
		defer func() { <-held.turn }()
	case <-ctx.Done():
		return credential{}, ctx.Err()
	}

	if cached := id.fromCache(c.cfg.Service, host); cached.end.After(held.end) {
		held.credential = cached
	}

	now := c.now()
	wanted := held.unconfirmed.Load() || isDue(held.credential, now)
	paused := now.Sub(held.asked).Abs() < kdcPause && (held.failure != nil || held.validAt(now))
	if wanted && !paused {
		fresh, err := c.obtain(ctx, id, host)
		held.asked = c.now()
		held.failure = err
		if err == nil {
			held.credential = fresh
		}
	}

	if held.failure != nil && !held.validAt(c.now()) {
		return credential{}, held.failure
	}
	return held.credential, nil
}

// obtain gets a ticket from the KDC. If that fails, another program may have left one for another name of the host in
// the credential cache.
func (c *Client) obtain(ctx context.Context, id *identity, host string) (credential, error) {
	names := hostNames(ctx, c.dns, id.conf, host)
	fresh, err := c.fetch(ctx, id, c.cfg.Service, names)
	forBroker := func(cached credential) bool { return cached.service.isOf(c.cfg.Service) }
	if err == nil || !slices.ContainsFunc(id.cached, forBroker) {
		return fresh, err
	}

	for name := range names {
		if cached := id.fromCache(c.cfg.Service, name); cached.validAt(c.now()) {
			return cached, nil
		}
	}
	return credential{}, err
}

// isDue reports whether a ticket should be replaced. That is from half of its lifetime on, so the other half is left for
// an outage of the KDC.
func isDue(c credential, now time.Time) bool { return !now.Before(c.start.Add(c.end.Sub(c.start) / 2)) }
