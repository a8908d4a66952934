package link

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
)

// Conn is a connection to a broker of a source. One goroutine at a time uses it.
type Conn interface {
	// Ask sets a request's version, sends it, and returns the response, whose byte slices are valid until the next
	// call. A version that is set in a Fetch is the newest that may be used. After any other error than
	// errors.ErrUnsupported the connection must be closed.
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

// checkAdvertised returns an error unless one of the addresses that the source advertises can be used. Records come
// only from those, and they may need other routes, certificates or Kerberos principals than the bootstrap servers. One
// is enough, so that a broker's outage does not block a command.
func (c *source) checkAdvertised(ctx context.Context, md *sourceMetadata) error {
	if slices.ContainsFunc(md.brokers, func(addr string) bool { return c.conns[addr] != nil }) {
		return nil
	}

	var first error
	for _, addr := range md.brokers {
		_, err := c.connect(ctx, addr)
		if err == nil {
			return nil
		}
		if first == nil {
			first = fmt.Errorf("no broker that the source advertises can be used, such as %s: %w", addr, err)
		}
	}
	return first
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

// ask sends a request to a broker, or to any for the empty address. Brokers close connections that are idle, or whose
// SASL session has expired, so it tries a new connection if an old one breaks.
func ask[R kmsg.Response](ctx context.Context, c *source, addr string, req kmsg.Request) (R, error) {
	var none R
	reused := c.conns[addr] != nil
	conn, err := c.connect(ctx, addr)
	if err != nil {
		return none, err
	}
	timeout := c.s.Timeout
	switch kmsg.Key(req.Key()) {
	case kmsg.Fetch:
		timeout *= 6 // The response may have megabytes, and come over a slow line.
	case kmsg.FindCoordinator, kmsg.OffsetFetch:
		timeout *= 3 // An old broker takes a round trip for each group.
	}
	limited, cancel := clock.WithTimeout(ctx, c.s.Clock, timeout)
	defer cancel()
	resp, err := conn.Ask(limited, req)
	if err == nil {
		return resp.(R), nil
	}
	if errors.Is(err, errors.ErrUnsupported) {
		return none, err
	}
	conn.Close()
	delete(c.conns, addr)
	if reused && limited.Err() == nil {
		return ask[R](ctx, c, addr, req)
	}
	return none, err
}

// askChronik returns a tagged field of the response to a query about the source's own links. It returns the zero value
// for other servers than Chronik.
func askChronik[T any](ctx context.Context, c *source, tag uint32) (T, error) {
	req := kmsg.NewPtrDescribeClusterRequest()
	adminapi.Put(&req.UnknownTags, adminapi.LinksTag, adminapi.LinkQuery{Stored: true})
	return askTagged[T](ctx, c, req, tag)
}

// askTagged returns a tagged field of the source's response to req, or the zero value if the source does not know it.
func askTagged[T any](ctx context.Context, c *source, req *kmsg.DescribeClusterRequest, tag uint32) (T, error) {
	var none T
	resp, err := ask[*kmsg.DescribeClusterResponse](ctx, c, "", req)
	if errors.Is(err, errors.ErrUnsupported) {
		return none, nil
	}
	if err != nil || !adminapi.Has(&resp.UnknownTags, tag) {
		return none, err
	}
	return adminapi.Get[T](&resp.UnknownTags, tag)
}

// mirrors returns which of the source's own topics are or were mirrors.
func (c *source) mirrors(ctx context.Context) (map[string]*metadata.Mirror, error) {
	links, err := askChronik[[]adminapi.LinkStatus](ctx, c, adminapi.LinksTag)
	if err != nil {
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
