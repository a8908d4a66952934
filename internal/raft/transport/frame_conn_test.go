package transport

import (
	"bufio"
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log"
	"math/big"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// noFrames is the log message of a node that sends its frames through gRPC.
const noFrames = "a peer accepts no connection for frames"

// arriveInOrder sends small and large messages on both streams, and checks that the peer gets all
// of them in order.
func arriveInOrder(t *testing.T, from, to *testNode) {
	t.Helper()
	large := make([]byte, 3*framePiece)
	for i := range large {
		large[i] = byte(i * i >> 7)
	}
	sizes := []int{0, 1, 100, frameBuffer - 100, frameBuffer, frameBuffer + 1, framePiece, framePiece + 1, len(large)}
	before := len(to.rec.received())
	for i, n := range sizes {
		from.cl.Send(to.cfg.NodeID, appendMsg(7, 2, uint64(i), large[:n], []byte("small")))
		from.cl.Send(to.cfg.NodeID, heartbeat(8, 2, uint64(i+1)))
	}
	poll.Until(t, bound, "all messages arrive", func() bool { return len(to.rec.received()) == before+2*len(sizes) })
	var appends, heartbeats int
	for _, e := range to.rec.received()[before:] {
		if e.Group == 8 {
			heartbeats++
			if e.Raft.GetTerm() != uint64(heartbeats) {
				t.Fatalf("heartbeat %d is number %d", e.Raft.GetTerm(), heartbeats)
			}
			continue
		}
		if e.Raft.GetIndex() != uint64(appends) || !bytes.Equal(e.Raft.Entries[0].Data, large[:sizes[appends]]) || string(e.Raft.Entries[1].Data) != "small" {
			t.Fatalf("append %d is number %d, or has other bytes", e.Raft.GetIndex(), appends)
		}
		appends++
	}
}

func TestFramesHaveConnectionsOfTheirOwn(t *testing.T) {
	a, b := newNode(t, 1), newNode(t, 2).started()
	a.connect(b)
	arriveInOrder(t, a, b)
	if lines := a.log.lines(noFrames); len(lines) != 0 || b.srv.Connections() != 3 {
		t.Errorf("%d connections; %v", b.srv.Connections(), lines)
	}
}

var silent = log.New(io.Discard, "", 0)

// http2Proxy starts a proxy such as the sidecar of a service mesh, and returns its address. It
// passes HTTP/2 on and nothing else.
func http2Proxy(t *testing.T, target string, protocols http.Protocols, change func(*http.Request)) string {
	t.Helper()
	var h2c http.Protocols
	h2c.SetUnencryptedHTTP2(true)
	transport := &http.Transport{Protocols: &h2c}
	proxy := &httputil.ReverseProxy{FlushInterval: -1, Transport: transport, ErrorLog: silent, Rewrite: func(r *httputil.ProxyRequest) {
		r.SetURL(&url.URL{Scheme: "http", Host: target})
		change(r.Out)
	}}
	lis, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	srv := &http.Server{Handler: proxy, Protocols: &protocols, ErrorLog: silent}
	done := make(chan struct{})
	go func() { defer close(done); _ = srv.Serve(lis) }()
	t.Cleanup(func() {
		srv.Close()
		transport.CloseIdleConnections()
		<-done
	})
	return lis.Addr().String()
}

func TestMessagesPassAnHTTP2Proxy(t *testing.T) {
	for _, http1 := range []bool{false, true} {
		t.Run(fmt.Sprint("also HTTP/1 ", http1), func(t *testing.T) {
			var protocols http.Protocols
			protocols.SetUnencryptedHTTP2(true)
			protocols.SetHTTP1(http1)
			a, b := newNode(t, 1), newNode(t, 2).started()
			defer a.cl.Close() // before the proxy
			if err := a.cl.AddPeer(2, http2Proxy(t, b.addr(), protocols, func(*http.Request) {})); err != nil {
				t.Fatal(err)
			}
			a.awaitUp(2)
			arriveInOrder(t, a, b)
			if d := a.rec.dropped(); len(d) != 0 {
				t.Errorf("dropped: %v", d)
			}
			if n := len(a.log.lines(noFrames)); n != 2 {
				t.Errorf("the log says %d times that messages travel through gRPC", n)
			}
		})
	}
}

// A proxy may hold back what a client sends until the end of its request. That never comes.
func TestPeerBehindAProxyThatHoldsFramesBackIsNotConnected(t *testing.T) {
	a := newNode(t, 1, func(c *Config, _ *recorder) { c.DialTimeout = 300 * time.Millisecond })
	b := newNode(t, 2).started()
	var protocols http.Protocols
	protocols.SetUnencryptedHTTP2(true)
	defer a.cl.Close()
	proxy := http2Proxy(t, b.addr(), protocols, func(r *http.Request) {
		ctx := r.Context()
		r.Body = io.NopCloser(readFunc(func([]byte) (int, error) { <-ctx.Done(); return 0, ctx.Err() }))
	})
	if err := a.cl.AddPeer(2, proxy); err != nil {
		t.Fatal(err)
	}
	a.cl.Send(2, appendMsg(1, 2, 3))
	poll.Until(t, bound, "the message is reported", func() bool { return slices.Equal(a.rec.dropped(), []drop{{2, 1, 2, false}}) })
	if a.cl.Connected(2) || a.rec.history() != "" {
		t.Errorf("connected: %v; history %q", a.cl.Connected(2), a.rec.history())
	}
}

type readFunc func([]byte) (int, error)

func (f readFunc) Read(p []byte) (int, error) { return f(p) }

// tap is a network in which connections for frames can fail. gRPC's are not affected.
type tap struct {
	refuse, cutAnswer, swallow atomic.Bool
	mu                         sync.Mutex
	conns                      []net.Conn // for frames
}

func (f *tap) watch(c *Config, _ *recorder) {
	c.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
		conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", addr)
		return &tapped{Conn: conn, tap: f}, err
	}
}

type tapped struct {
	net.Conn
	*tap
	frames bool // set by the first Write
	began  bool
}

func (c *tapped) Write(p []byte) (int, error) {
	if !c.began {
		c.began, c.frames = true, strings.HasPrefix(string(p), greeting)
		if c.frames {
			c.mu.Lock()
			c.conns = append(c.conns, c.Conn)
			c.mu.Unlock()
			if c.refuse.Load() {
				c.Conn.Close()
			}
			return c.Conn.Write(p)
		}
	}
	if c.frames && c.swallow.Load() {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

func (c *tapped) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if c.frames && c.cutAnswer.Load() {
		c.Conn.Close()
		return 0, io.ErrUnexpectedEOF
	}
	return n, err
}

// Something between the nodes ends all connections that it does not understand, at once or when it
// sees an answer.
func TestMessagesTravelThroughGRPCIfNothingElsePasses(t *testing.T) {
	for _, answer := range []bool{false, true} {
		t.Run(fmt.Sprint("cut at the answer ", answer), func(t *testing.T) {
			var net tap
			net.refuse.Store(!answer)
			net.cutAnswer.Store(answer)
			a, b := newNode(t, 1, net.watch), newNode(t, 2).started()
			a.connect(b)
			arriveInOrder(t, a, b)
			if n := len(a.log.lines(noFrames)); n != 2 || a.rec.history() != "up 2" {
				t.Errorf("%d lines in the log; history %q", n, a.rec.history())
			}
		})
	}
}

// A connection ends, or stands and swallows everything. What was sent on it is reported, and the
// peer counts as down until it can be sent messages again.
func TestFailureOfAConnectionForFramesIsNoticed(t *testing.T) {
	for name, fail := range map[string]func(*tap){
		"it ends": func(f *tap) {
			f.mu.Lock()
			defer f.mu.Unlock()
			for _, c := range f.conns {
				c.Close()
			}
		},
		"it swallows frames": func(f *tap) { f.swallow.Store(true) },
	} {
		t.Run(name, func(t *testing.T) {
			var net tap
			a := newNode(t, 1, net.watch, func(c *Config, _ *recorder) {
				c.KeepaliveTime, c.KeepaliveTimeout, c.DialTimeout = 100*time.Millisecond, 50*time.Millisecond, time.Second
			})
			b := newNode(t, 2).started()
			a.connect(b)
			a.cl.Send(2, appendMsg(1, 2, 3))
			poll.Until(t, bound, "it arrives", func() bool { return len(b.rec.received()) == 1 })
			fail(&net)
			if net.swallow.Load() {
				a.cl.Send(2, appendMsg(2, 2, 3))
				poll.Until(t, bound, "the loss is reported", func() bool { return slices.Contains(a.rec.dropped(), drop{2, 2, 2, false}) })
			}
			poll.Until(t, bound, "what may be lost is reported", func() bool { return slices.Contains(a.rec.dropped(), drop{2, 1, 2, false}) })
			poll.Until(t, bound, "the peer is down", func() bool { return strings.HasPrefix(a.rec.history(), "up 2, down 2") })
			net.swallow.Store(false)
			poll.Until(t, bound, "messages arrive again", func() bool {
				a.cl.Send(2, appendMsg(9, 2, 3))
				return slices.ContainsFunc(b.rec.received(), func(e Envelope) bool { return e.Group == 9 })
			})
		})
	}
}

// testAuthority issues certificates that name a node.
type testAuthority struct {
	t    testing.TB
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
}

func (a *testAuthority) issue(name string) tls.Certificate {
	a.t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		a.t.Fatal(err)
	}
	c := &x509.Certificate{SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: name}, NotAfter: time.Now().Add(time.Hour), DNSNames: []string{"node"}}
	parent, signer := a.cert, a.key
	if parent == nil {
		c.IsCA, c.BasicConstraintsValid = true, true
		parent, signer = c, key
	}
	der, err := x509.CreateCertificate(rand.Reader, c, parent, key.Public(), signer)
	if err != nil {
		a.t.Fatal(err)
	}
	if a.cert == nil {
		a.key = key
		if a.cert, err = x509.ParseCertificate(der); err != nil {
			a.t.Fatal(err)
		}
	}
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}
}

// secure gives a node a certificate.
func (a *testAuthority) secure(id int) func(*Config, *recorder) {
	pool := x509.NewCertPool()
	pool.AddCert(a.cert)
	own := a.issue(strconv.Itoa(id))
	return func(c *Config, _ *recorder) {
		c.Security = &Security{
			Server: &tls.Config{Certificates: []tls.Certificate{own}, ClientCAs: pool, ClientAuth: tls.RequireAndVerifyClientCert, NextProtos: []string{"h2"}},
			Client: &tls.Config{RootCAs: pool, ServerName: "node", NextProtos: []string{"h2"},
				GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &own, nil }},
			Node: func(cs tls.ConnectionState) (int32, error) {
				id, err := strconv.ParseInt(cs.PeerCertificates[0].Subject.CommonName, 10, 32)
				return int32(id), err
			},
		}
	}
}

// A connection for frames needs what gRPC's connections need, and the ticket of a stream that the
// same node has opened.
func TestConnectionForFramesIsCheckedLikeGRPCs(t *testing.T) {
	ca, foreign := &testAuthority{t: t}, &testAuthority{t: t}
	ca.issue("authority")
	foreign.issue("another authority")
	b := newNode(t, 2, ca.secure(2)).started()
	config := func(set func(*Config, *recorder)) *Config {
		c := Config{NodeID: 1, ClusterID: func() string { return testCluster }, DialTimeout: bound}
		set(&c, nil)
		c = c.withDefaults()
		return &c
	}
	node1 := config(ca.secure(1))
	stream, end := openControl(t, b, node1)
	defer end()
	md, err := stream.Header()
	if err != nil || len(md.Get(mdTicket)) != 1 {
		t.Fatalf("no ticket: %v, %v", md, err)
	}
	ticket := md.Get(mdTicket)[0]
	refused := func(name string, cfg *Config, target int32, ticket string) {
		t.Helper()
		if conn, err := dialFrames(t.Context(), cfg, b.addr(), target, ticket); err == nil {
			conn.Close()
			t.Errorf("%s: the connection is accepted", name)
		}
	}
	refused("without TLS", config(func(*Config, *recorder) {}), 2, ticket)
	refused("a foreign certificate", config(foreign.secure(1)), 2, ticket)
	refused("a ticket that was never given", node1, 2, strings.Repeat("A", ticketBytes))
	refused("another node is meant", node1, 3, ticket)

	stream, end2 := openControl(t, b, node1)
	defer end2()
	md, _ = stream.Header()
	ticket = md.Get(mdTicket)[0]
	refused("another node's certificate", config(ca.secure(3)), 2, ticket)

	stream, end3 := openControl(t, b, node1)
	defer end3()
	md, _ = stream.Header()
	ticket = md.Get(mdTicket)[0]
	conn, err := dialFrames(t.Context(), node1, b.addr(), 2, ticket)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	refused("a ticket that was used", node1, 2, ticket)
	sendRaw(t, frameStream{stream, bufio.NewWriter(conn), conn}, heartbeat(4, 2, 3))
	poll.Until(t, bound, "a message arrives", func() bool { return len(b.rec.received()) == 1 })
	end3()
	if _, err := conn.Read(make([]byte, 1)); err == nil {
		t.Error("the connection outlives its stream")
	}

	a := newNode(t, 1, ca.secure(1))
	a.connect(b)
	arriveInOrder(t, a, b)
	if lines := a.log.lines(noFrames); len(lines) != 0 {
		t.Error(lines)
	}
}

// A length is not believed before the bytes have come, and a frame that is too large ends only its
// own stream.
func TestDamagedFrameOnItsConnectionEndsTheStream(t *testing.T) {
	b := newNode(t, 2).started()
	for name, frame := range map[string][]byte{
		"too large": binary.LittleEndian.AppendUint32(nil, MaxFrameBytes+1),
		"no frame":  append(binary.LittleEndian.AppendUint32(nil, 20), make([]byte, 20)...),
	} {
		stream, end := rawControl(t, b, 1)
		defer end()
		md, err := stream.Header()
		if err != nil {
			t.Fatal(err)
		}
		cfg := Config{DialTimeout: bound}.withDefaults()
		conn, err := dialFrames(t.Context(), &cfg, b.addr(), 2, md.Get(mdTicket)[0])
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		if _, err := conn.Write(frame); err != nil {
			t.Fatal(err)
		}
		if err := stream.RecvMsg(&inFrame{}); err == nil || !strings.Contains(err.Error(), ErrFrame.Error()) {
			t.Errorf("%s: the stream ends with %v", name, err)
		}
	}
}

// FuzzFrameReceiver reads frames from any bytes. Written frames must come out unchanged, and no
// frame may be longer than the bytes that have arrived.
func FuzzFrameReceiver(f *testing.F) {
	f.Add([]byte("\x03\x00\x00\x00abc"), uint32(70000))
	f.Add([]byte("\xff\xff\xff\xff"), uint32(0))
	f.Fuzz(func(t *testing.T, rest []byte, size uint32) {
		first := bytes.Repeat([]byte{7}, int(size%(1<<20)))
		in := append(append(binary.LittleEndian.AppendUint32(nil, uint32(len(first))), first...), rest...)
		r := frameReceiver{r: bufio.NewReaderSize(bytes.NewReader(in), frameBuffer)}
		defer r.release()
		if got, err := r.next(); err != nil || !bytes.Equal(got.Materialize(), first) {
			t.Fatalf("the first frame: %d of %d bytes, %v", got.Len(), len(first), err)
		}
		for {
			got, err := r.next()
			if err != nil {
				if !errors.Is(err, ErrFrame) && !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
					t.Fatal(err)
				}
				return
			}
			if got.Len() > len(rest) {
				t.Fatalf("%d bytes out of %d", got.Len(), len(rest))
			}
		}
	})
}
