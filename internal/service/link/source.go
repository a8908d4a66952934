package link

import (
	"context"
	"errors"
	"fmt"
	"net"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
)

// Conn is a connection to a broker of a source. One goroutine at a time uses it.
type Conn interface {
	// Ask sets a request's version, sends it, and returns the answer, whose byte slices are valid
	// until the next call. After an error the connection must be closed.
	Ask(ctx context.Context, req kmsg.Request) (kmsg.Response, error)
	Close()
}

// source is one goroutine's client of a link's source.
type source struct {
	s    *Service
	link string
	// cluster is the id that each broker must have. If it is empty, the first broker sets it.
	cluster string
	conns   map[string]Conn // by address; "" is any broker
	dialed  int             // counts the connections ever made
}

func (s *Service) newSource(link, cluster string) *source {
	return &source{s: s, link: link, cluster: cluster, conns: map[string]Conn{}}
}

// close closes all connections. The next request makes a new one.
func (c *source) close() {
	for _, conn := range c.conns {
		conn.Close()
	}
	clear(c.conns)
}

// connect returns a connection to a broker that is known to belong to the source.
func (c *source) connect(ctx context.Context, addr string) (Conn, error) {
	if conn := c.conns[addr]; conn != nil {
		return conn, nil
	}
	ctx, cancel := clock.WithTimeout(ctx, c.s.Clock, c.s.Timeout)
	defer cancel()
	conn, err := c.s.Dial(ctx, c.link, addr)
	if err != nil {
		return nil, err
	}
	id, err := c.identify(ctx, conn)
	if err != nil {
		conn.Close()
		return nil, err
	}
	c.cluster = id
	c.conns[addr] = conn
	c.dialed++
	return conn, nil
}

// identify returns the cluster id of a broker, or an error if that can't be the link's source.
func (c *source) identify(ctx context.Context, conn Conn) (string, error) {
	resp, err := conn.Ask(ctx, &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{}})
	if err != nil {
		return "", err
	}
	id := text(resp.(*kmsg.MetadataResponse).ClusterID)
	switch {
	case id == "":
		return "", errors.New("the source names no cluster id")
	case id == c.s.Image().ClusterID:
		return "", fmt.Errorf("the source is this cluster itself: correct bootstrap.servers in %s.properties", c.link)
	case c.cluster != "" && id != c.cluster:
		return "", fmt.Errorf("%s.properties leads to the cluster %s, but the link is for %s", c.link, id, c.cluster)
	}
	return id, nil
}

// text returns a nullable string, or the empty one for null.
func text(s *string) string {
	if s == nil {
		return ""
	}
	return *s
}

func address(host string, port int32) string { return net.JoinHostPort(host, fmt.Sprint(port)) }

// ask sends a request to a broker, or to any for the empty address. Brokers close connections that are
// idle, or whose login has expired, so it tries a new connection if an old one breaks.
func ask[R kmsg.Response](ctx context.Context, c *source, addr string, req kmsg.Request) (R, error) {
	var none R
	reused := c.conns[addr] != nil
	conn, err := c.connect(ctx, addr)
	if err != nil {
		return none, err
	}
	timeout := c.s.Timeout
	if req.Key() == kmsg.Fetch.Int16() {
		timeout *= 6 // The answer may have megabytes, and come over a slow line.
	}
	limited, cancel := clock.WithTimeout(ctx, c.s.Clock, timeout)
	defer cancel()
	resp, err := conn.Ask(limited, req)
	if err == nil {
		return resp.(R), nil
	}
	conn.Close()
	delete(c.conns, addr)
	if reused && limited.Err() == nil {
		return ask[R](ctx, c, addr, req)
	}
	return none, err
}

// mirrors returns which of the source's own topics are or were mirrors. Only Chronik names any.
func (c *source) mirrors(ctx context.Context) (map[string]*metadata.Mirror, error) {
	req := kmsg.NewPtrDescribeClusterRequest()
	adminapi.Put(&req.UnknownTags, adminapi.LinksTag, adminapi.LinkQuery{Stored: true})
	resp, err := ask[*kmsg.DescribeClusterResponse](ctx, c, "", req)
	if errors.Is(err, errors.ErrUnsupported) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	links, err := adminapi.Get[[]adminapi.LinkStatus](&resp.UnknownTags, adminapi.LinksTag)
	if err != nil && !errors.Is(err, adminapi.ErrAbsent) {
		return nil, err
	}
	mirrors := map[string]*metadata.Mirror{}
	for _, l := range links {
		for _, m := range l.Mirrors {
			mirrors[m.Name] = &m.Mirror
		}
	}
	return mirrors, nil
}
