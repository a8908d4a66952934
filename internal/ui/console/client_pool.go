package console

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
)

const (
	// idleTime is how long an idle user's connections are kept.
	idleTime = 5 * time.Minute
	// maxPooledUsers limits the number of users whose connections are kept.
	maxPooledUsers = 64
	// maxRequest limits the size of a Kafka request from the console, in bytes. The largest requests produce a record.
	maxRequest = 8 << 20
)

// clientPool holds a Kafka client for each recent console user. The client's connections terminate in this
// process, where the node handles their requests or forwards them to other nodes.
type clientPool struct {
	node   Node
	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup

	mu     sync.Mutex
	by     map[string]*userClients
	closed bool
}

type userClients struct {
	as     auth.Connection
	client *kgo.Client
	admin  *kadm.Client

	schemas  sync.Mutex
	registry client.Registry // guarded by schemas

	// Guarded by clientPool.mu.
	key   string // in clientPool.by
	using int
	since time.Time // when using became 0
	idle  *time.Timer
}

var errClosed = errors.New("the node is stopping")

func (p *clientPool) start(n Node) {
	p.node, p.by = n, map[string]*userClients{}
	p.ctx, p.cancel = context.WithCancel(context.Background())
}

func (p *clientPool) close() {
	p.mu.Lock()
	all := p.by
	p.by, p.closed = nil, true
	p.mu.Unlock()
	p.cancel()
	for _, who := range all {
		who.idle.Stop()
		who.client.Close()
	}
	p.wg.Wait()
}

// get returns a user's clients, which the caller must release with put. entered, which may be nil, is
// called if the user has made no recent request.
func (p *clientPool) get(as auth.Connection, entered func()) (*userClients, error) {
	key := fmt.Sprintf("%q %p %q %q %s", as.User, as.Account, as.Name(), as.Identity().Groups, auth.HostOf(as.Remote))
	if as.Token != nil {
		// The clients also serve later tokens with the same groups. Each HTTP request has had its own token checked.
		as.Token = &auth.Token{Identity: as.Token.Identity, NeedsACLs: as.Token.NeedsACLs}
		key += " " + strconv.FormatBool(as.Token.NeedsACLs)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return nil, errClosed
	}
	if who := p.by[key]; who != nil {
		who.using++
		who.idle.Stop()
		return who, nil
	}
	if len(p.by) >= maxPooledUsers && !p.evictOldest() {
		return nil, failure{503, fmt.Errorf("this node's console is at its limit of %d users: try again in a few "+
			"minutes, or use another node", maxPooledUsers)}
	}
	cl, err := p.client(as)
	if err != nil {
		return nil, err
	}
	who := &userClients{as: as, client: cl, admin: kadm.NewClient(cl), using: 1}
	who.admin.SetTimeoutMillis(int32(requestTime / time.Millisecond))
	who.key, who.idle = key, time.AfterFunc(idleTime, func() { p.forget(who) })
	who.idle.Stop()
	p.by[key] = who
	if entered != nil {
		entered()
	}
	return who, nil
}

// registered calls f with the schemas of the cluster's registry that the user has read so far.
func (p *userClients) registered(f func(*client.Registry) error) error {
	p.schemas.Lock()
	defer p.schemas.Unlock()
	return f(&p.registry)
}

func (p *clientPool) put(who *userClients) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if who.using--; who.using == 0 && !p.closed {
		who.since = time.Now()
		who.idle.Reset(idleTime)
	}
}

func (p *clientPool) forget(who *userClients) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if who.using == 0 && p.by[who.key] == who {
		p.drop(who)
	}
}

// drop closes the clients of an idle user. p.mu must be held.
func (p *clientPool) drop(who *userClients) {
	delete(p.by, who.key)
	who.idle.Stop()
	p.wg.Go(who.client.Close)
}

// evictOldest drops the least recently active user, so that visitors from many addresses can't lock others
// out. It returns false if all users have requests in flight. p.mu must be held.
func (p *clientPool) evictOldest() bool {
	var longest *userClients
	for _, who := range p.by {
		if who.using == 0 && (longest == nil || who.since.Before(longest.since)) {
			longest = who
		}
	}
	if longest != nil {
		p.drop(longest)
	}
	return longest != nil
}

// client returns a client for a user. The caller must close it.
func (p *clientPool) client(as auth.Connection, opts ...kgo.Opt) (*kgo.Client, error) {
	dial := func(_ context.Context, _, addr string) (net.Conn, error) { return p.dial(as, addr) }
	return kgo.NewClient(append([]kgo.Opt{kgo.SeedBrokers(p.node.ConsoleBrokers()), kgo.Dialer(dial),
		kgo.ClientID(adminapi.ConsoleClient), kgo.DisableFetchSessions(),
		kgo.RetryTimeout(requestTime / 2), kgo.MetadataMinAge(100 * time.Millisecond), kgo.DisableClientMetrics()}, opts...)...)
}

// dial connects a client to a node, whose address begins with its id.
func (p *clientPool) dial(as auth.Connection, addr string) (net.Conn, error) {
	id, _, _ := strings.Cut(strings.TrimPrefix(addr, "["), "@")
	node, err := strconv.ParseInt(id, 10, 32)
	if err == nil {
		err = p.node.Reaches(int32(node))
	}
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: "console", Err: err}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return nil, errClosed
	}
	client, server := net.Pipe()
	p.wg.Go(func() { p.serve(server, int32(node), as) })
	return client, nil
}

// serve answers the requests on a connection in order, until the client closes it.
func (p *clientPool) serve(conn net.Conn, node int32, as auth.Connection) {
	ctx, cancel := context.WithCancel(p.ctx)
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	requests := make(chan []byte, 8)
	var reader sync.WaitGroup
	reader.Go(func() { // notices when the client leaves while a request waits for its answer
		defer cancel()
		defer close(requests)
		for {
			request, err := readFrame(conn)
			if err != nil {
				return
			}
			select {
			case requests <- request:
			case <-ctx.Done():
				return
			}
		}
	})
	for request := range requests {
		answer, err := p.node.Answer(ctx, node, as, request)
		if err == nil {
			answer, err = inflate(request, answer)
		}
		if err == nil && answer != nil { // a produce request with acks=0 has no response
			_, err = conn.Write(append(binary.BigEndian.AppendUint32(make([]byte, 0, 4+len(answer)), uint32(len(answer))), answer...))
		}
		if err != nil {
			break
		}
	}
	cancel()
	conn.Close()
	reader.Wait()
}

func readFrame(r io.Reader) ([]byte, error) {
	var size [4]byte
	if _, err := io.ReadFull(r, size[:]); err != nil {
		return nil, err
	}
	n := binary.BigEndian.Uint32(size[:])
	if n > maxRequest {
		return nil, fmt.Errorf("a request has %d bytes, and the console sends %d at most", n, maxRequest)
	}
	b := make([]byte, n)
	_, err := io.ReadFull(r, b)
	return b, err
}
