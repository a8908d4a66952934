// Package dial connects and authenticates to the source cluster of a link. It is configured by a Kafka client
// properties file, and sends only read-only requests.
package dial

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
)

// versions has the oldest and newest version of each request that may be sent. Kafka 2.4 has all
// that a link needs.
var versions = map[kmsg.Key][2]int16{
	kmsg.ApiVersions:      {0, 0},
	kmsg.SASLHandshake:    {1, 1},
	kmsg.SASLAuthenticate: {0, 2},
	kmsg.Metadata:         {7, 12},
	kmsg.Fetch:            {11, 16},
	kmsg.ListOffsets:      {4, 7},
	kmsg.ListGroups:       {0, 4},
	kmsg.DescribeGroups:   {0, 5},
	kmsg.FindCoordinator:  {1, 4},
	kmsg.OffsetFetch:      {3, 8},
	kmsg.DescribeConfigs:  {1, 4},
	kmsg.DescribeACLs:     {1, 3},

	// A source need not support the following requests.
	kmsg.DescribeCluster:           {0, 0},
	kmsg.ListConfigResources:       {1, 1},
	kmsg.DescribeShareGroupOffsets: {0, 0},
}

const (
	// maxAnswer bounds a response, in bytes. It exceeds the largest batch that Kafka accepts by default, so that such a
	// batch stops only its own partition.
	maxAnswer = 128 << 20
	// keptBuffer is the largest buffer that is used again.
	keptBuffer = 12 << 20
	// bootstrapWait is how long a bootstrap server may take while others are left to try.
	bootstrapWait = 3 * time.Second
)

// Conn is a connection to a broker. One goroutine at a time may use it.
type Conn struct {
	conn    net.Conn
	addr    string
	format  *kmsg.RequestFormatter
	offered map[int16][2]int16 // the broker's oldest and newest version of each request
	asked   int32              // counts the requests, and so is the last correlation id
	buf     []byte
}

// File returns the path of a link's client config.
func File(dir, name string) string { return filepath.Join(dir, name+".properties") }

// Open reads the file NAME.properties in dir, connects to a broker, and authenticates. An empty address stands for any
// bootstrap server. Errors show no secret.
func Open(ctx context.Context, dir, name, addr string) (*Conn, error) {
	if dir == "" {
		return nil, fmt.Errorf("start each node with --links-dir, a directory that has %s.properties", name)
	}
	if err := metadata.CheckLinkName(name); err != nil {
		return nil, err
	}
	s, err := read(File(dir, name))
	if err != nil {
		return nil, err
	}
	if addr != "" {
		return s.open(ctx, addr)
	}
	return s.openAny(ctx)
}

// openAny tries the bootstrap servers in a random order. It gives up at once if authentication fails.
func (s *settings) openAny(ctx context.Context) (*Conn, error) {
	var failures []string
	for i, at := range rand.Perm(len(s.servers)) {
		limited, cancel := context.WithTimeout(ctx, bootstrapWait)
		if i == len(s.servers)-1 {
			limited = ctx
		}
		c, err := s.open(limited, s.servers[at])
		cancel()
		if err == nil || errors.Is(err, errLogin) {
			return c, err
		}
		failures = append(failures, err.Error())
	}
	slices.Sort(failures)
	return nil, errors.New(strings.Join(failures, "; "))
}

func (s *settings) open(ctx context.Context, addr string) (*Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, fmt.Errorf("the source can't be reached: %w", err)
	}
	c := &Conn{
		conn:    conn,
		addr:    addr,
		format:  kmsg.NewRequestFormatter(kmsg.FormatterClientID(s.clientID)),
		offered: map[int16][2]int16{kmsg.ApiVersions.Int16(): {}},
	}
	if err := c.begin(ctx, s); err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

// begin does the TLS handshake, agrees on versions, and authenticates.
func (c *Conn) begin(ctx context.Context, s *settings) error {
	if s.tls != nil {
		cfg := s.tls.Clone()
		cfg.ServerName, _, _ = net.SplitHostPort(c.addr)
		secure := tls.Client(c.conn, cfg)
		if err := secure.HandshakeContext(ctx); err != nil {
			return handshakeError(c.addr, err)
		}
		c.conn = secure
	}
	resp, err := c.Ask(ctx, kmsg.NewPtrApiVersionsRequest())
	if err != nil {
		return err
	}
	for _, k := range resp.(*kmsg.ApiVersionsResponse).ApiKeys {
		c.offered[k.ApiKey] = [2]int16{k.MinVersion, k.MaxVersion}
	}
	if err := c.setVersion(kmsg.NewPtrFetchRequest()); err != nil {
		return err
	}
	if s.login == nil {
		return nil
	}
	return c.logIn(ctx, s.login)
}

var errLogin = errors.New("the source rejected the authentication")

func (c *Conn) logIn(ctx context.Context, m sasl.Mechanism) error {
	resp, err := c.Ask(ctx, &kmsg.SASLHandshakeRequest{Mechanism: m.Name()})
	if err != nil {
		return err
	}
	if r := resp.(*kmsg.SASLHandshakeResponse); r.ErrorCode != 0 {
		return fmt.Errorf("%w by %s, and offers %q: check sasl.mechanism and security.protocol",
			errLogin, m.Name(), r.SupportedMechanisms)
	}
	session, out, err := m.Authenticate(ctx, c.addr)
	if err != nil {
		return err
	}
	for done := false; !done || len(out) > 0; {
		resp, err := c.Ask(ctx, &kmsg.SASLAuthenticateRequest{SASLAuthBytes: out})
		if err != nil {
			return err
		}
		r := resp.(*kmsg.SASLAuthenticateResponse)
		if r.ErrorCode != 0 {
			return fmt.Errorf("%w: check %s: %.300q", errLogin, suspects(m), *cmp.Or(r.ErrorMessage, new("")))
		}
		if done { // That was the last token of GSSAPI, to which the broker only agrees.
			return nil
		}
		done, out, err = session.Challenge(bytes.Clone(r.SASLAuthBytes))
		if err != nil {
			return fmt.Errorf("%w: %w", errLogin, err)
		}
	}
	return nil
}

// suspects names the usual causes when a broker rejects a login.
func suspects(m sasl.Mechanism) string {
	if m.Name() == config.GSSAPI {
		return "the clocks, " + config.KerberosService + ", and whether the source's keytab is old"
	}
	return "the user and the password"
}

// setVersion gives a request the newest version that both sides have. If a Fetch already has a version, that version is
// the upper limit.
func (c *Conn) setVersion(req kmsg.Request) error {
	ours, reads := versions[kmsg.Key(req.Key())]
	if !reads {
		return fmt.Errorf("a link sends no %s", kmsg.NameForKey(req.Key()))
	}
	if req.Key() == kmsg.Fetch.Int16() {
		ours[1] = cmp.Or(req.GetVersion(), ours[1])
	}
	theirs, ok := c.offered[req.Key()]
	req.SetVersion(min(ours[1], theirs[1]))
	if !ok || req.GetVersion() < max(ours[0], theirs[0]) {
		return fmt.Errorf("%w: %s lacks version %d of %s; links copy from Kafka 2.4 on, and share groups from 4.1 on",
			errors.ErrUnsupported, c.addr, ours[0], kmsg.NameForKey(req.Key()))
	}
	return nil
}

// send sends one request that has its version, and returns the response.
func (c *Conn) send(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	conn := c.conn
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	resp, err := c.exchange(req)
	switch {
	case err == nil:
		return resp, nil
	case ctx.Err() != nil:
		return nil, fmt.Errorf("the source's broker %s does not answer: %w", c.addr, ctx.Err())
	case strings.Contains(err.Error(), "tls: certificate required"): // The alert's type is private.
		return nil, fmt.Errorf("the source's broker %s: %w: name a client certificate in ssl.keystore.location",
			c.addr, err)
	case strings.Contains(err.Error(), "tls: bad certificate"):
		return nil, fmt.Errorf("the source's broker %s: %w: name a client certificate that it trusts in ssl.keystore.location, "+
			"as the only key of that store", c.addr, err)
	case c.asked <= 2: // A broker that expects TLS or SASL just disconnects.
		return nil, fmt.Errorf("the source's broker %s: %w: check the port and security.protocol", c.addr, err)
	}
	return nil, fmt.Errorf("the source's broker %s: %w", c.addr, err)
}

func (c *Conn) exchange(req kmsg.Request) (kmsg.Response, error) {
	c.asked++
	if _, err := c.conn.Write(c.format.AppendRequest(nil, req, c.asked)); err != nil {
		return nil, err
	}
	var head [8]byte
	if _, err := io.ReadFull(c.conn, head[:]); err != nil {
		return nil, err
	}
	size := int(binary.BigEndian.Uint32(head[:])) - 4
	if int32(binary.BigEndian.Uint32(head[4:])) != c.asked || size < 0 {
		return nil, errors.New("its response is not in Kafka's protocol")
	}
	if size > maxAnswer {
		return nil, fmt.Errorf("its response has %d bytes, and the limit is %d", size, maxAnswer)
	}
	body := slices.Grow(c.buf[:0], size)[:size]
	if cap(body) <= keptBuffer {
		c.buf = body
	}
	if _, err := io.ReadFull(c.conn, body); err != nil {
		return nil, err
	}
	resp := req.ResponseKind()
	r := kbin.Reader{Src: body}
	if resp.IsFlexible() {
		kmsg.SkipTags(&r)
	}
	return resp, resp.ReadFrom(r.Src)
}

// Close closes the connection.
func (c *Conn) Close() { c.conn.Close() }
