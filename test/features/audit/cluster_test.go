package audit

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/oauth"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/auth/tokens/tokenstest"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/node"
	"github.com/chronik-go/chronik/internal/node/nodetest"
	"github.com/chronik-go/chronik/internal/testutil/freeport"
	"github.com/chronik-go/chronik/internal/testutil/poll"
	"github.com/chronik-go/chronik/internal/ui/console"
)

const bound = time.Minute

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// cluster enforces ACLs, and has an audit log for each node. Its clients are those of the super user ann.
type cluster struct {
	t      *testing.T
	nodes  []*member
	links  string // the directory of --links-dir
	token  string
	dialer net.Dialer
	web    *http.Client
	names  int
	seen   map[declared]bool // the events that expect has found
}

// member is a node, and a client of its single endpoint.
type member struct {
	*node.Node
	cfg      *config.Node
	endpoint string
	client   *kgo.Client
	admin    *kadm.Client
	read     int // the bytes of the audit log that newEntries has returned
}

// declared is an event of an API, a tag or a route.
type declared struct {
	request string
	event   audit.Event
}

// clientAddress differs from the nodes' address if the machine allows that, so that an entry can't name a node by mistake.
func clientAddress() net.IP {
	ln, err := net.Listen("tcp", "127.0.0.2:0")
	if err != nil {
		return net.IPv4(127, 0, 0, 1)
	}
	defer ln.Close()
	return net.IPv4(127, 0, 0, 2)
}

func start(t *testing.T, size int) *cluster {
	provider := tokenstest.New(t)
	c := &cluster{t: t, links: t.TempDir(), seen: map[declared]bool{}}
	c.token = provider.Token(tokenstest.Claims("ann", time.Now(), time.Hour))
	c.dialer.LocalAddr = &net.TCPAddr{IP: clientAddress()}
	c.web = &http.Client{Transport: &http.Transport{DialContext: c.dialer.DialContext}, Timeout: bound}

	ports, err := freeport.Ports(size)
	check(t, err)
	bucket := t.TempDir()
	nodes := nodetest.Start(t, size, func(n *node.Node) node.Console { return console.New(n) }, func(cfg *config.Node) {
		m := &member{cfg: cfg, endpoint: fmt.Sprint("127.0.0.1:", ports[len(c.nodes)])}
		c.nodes = append(c.nodes, m)

		cfg.KafkaAddr = "sasl_plaintext://127.0.0.1:0,sasl_plaintext://" + m.endpoint + "?name=one&mode=one-address"
		cfg.Registry.Addr = "127.0.0.1:0"
		cfg.HTTP.Addr = "127.0.0.1:0"
		cfg.AuditLog = filepath.Join(t.TempDir(), "audit.log")
		cfg.LogFormat = "json"
		cfg.LinksDir = c.links
		cfg.Remote.URL = "file://" + bucket
		cfg.Kafka = map[string]string{
			config.OAuthKeys: provider.File(), config.OAuthIssuer: tokenstest.Issuer, config.OAuthAudience: tokenstest.Audience,
			config.SASLMechanisms: auth.OAuthBearer + "," + auth.SCRAMSHA512, config.AuthorizerMode: config.AuthorizerEnforce, config.SuperUsers: "User:ann",
			"offsets.topic.num.partitions": "1", "transaction.state.log.num.partitions": "1",
			"group.initial.rebalance.delay.ms": "0",
		}
	})
	t.Cleanup(c.web.CloseIdleConnections)

	for i, m := range c.nodes {
		m.Node = nodes[i]
		m.client = c.connect(m.endpoint)
		m.admin = kadm.NewClient(m.client)
	}
	return c
}

func (c *cluster) connect(addr string, opts ...kgo.Opt) *kgo.Client {
	cl, err := kgo.NewClient(append(c.clientOptions(), append(opts, kgo.SeedBrokers(addr))...)...)
	check(c.t, err)
	c.t.Cleanup(cl.Close)
	return cl
}

func (c *cluster) clientOptions() []kgo.Opt {
	return []kgo.Opt{
		kgo.SASL(oauth.Auth{Token: c.token}.AsMechanism()), kgo.Dialer(c.dialer.DialContext), kgo.ProducerLinger(0),
		kgo.MetadataMinAge(50 * time.Millisecond), kgo.RecordDeliveryTimeout(bound), kgo.RetryTimeout(bound),
	}
}

func (c *cluster) stop(n *node.Node) {
	ctx, cancel := context.WithTimeout(context.Background(), bound)
	defer cancel()
	check(c.t, n.Close(ctx))
}

// newName returns an unused name.
func (c *cluster) newName(prefix string) string {
	c.names++
	return fmt.Sprint(prefix, c.names)
}

// newTopic creates a topic with one partition, one replica and ten records.
func (c *cluster) newTopic() string {
	name, m := c.newName("t"), c.nodes[0]
	_, err := m.admin.CreateTopic(c.t.Context(), 1, 1, nil, name)
	check(c.t, err)

	var records []*kgo.Record
	for range 10 {
		records = append(records, &kgo.Record{Topic: name})
	}
	check(c.t, m.client.ProduceSync(c.t.Context(), records...).FirstErr())
	return name
}

// commit sets a group's offset in partition 0 of a topic, without being a member.
func (m *member) commit(ctx context.Context, group, topic string, offset int64) error {
	var offsets kadm.Offsets
	offsets.AddOffset(topic, 0, offset, -1)
	return m.admin.CommitAllOffsets(ctx, group, offsets)
}

// send makes an HTTP request, and fails unless it succeeds.
func (c *cluster) send(method, target, accept, contentType, body string) (string, error) {
	req, err := http.NewRequest(method, "http://"+target, strings.NewReader(body))
	if err != nil {
		return "", err
	}
	req.Header.Set("Authorization", "Bearer "+c.token)
	req.Header.Set("Accept", accept)
	req.Header.Set("Content-Type", contentType)

	resp, err := c.web.Do(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode >= http.StatusMultipleChoices {
		err = fmt.Errorf("%s %s: %s: %s", method, target, resp.Status, text)
	}
	return string(text), err
}

// entry is a line of an audit log, with the further field "log_of_node".
type entry map[string]any

// has reports whether the entry has all fields, which are written as "key=value key=value".
func (e entry) has(fields string) bool {
	for field := range strings.FieldsSeq(fields) {
		key, value, _ := strings.Cut(field, "=")
		if fmt.Sprint(e[key]) != value {
			return false
		}
	}
	return true
}

// newEntries returns the changes that all nodes have logged since the last call.
func (c *cluster) newEntries() (entries []entry) {
	for _, m := range c.nodes {
		text, err := os.ReadFile(m.cfg.AuditLog)
		check(c.t, err)
		text = text[m.read : bytes.LastIndexByte(text, '\n')+1]
		m.read += len(text)

		for line := range bytes.Lines(text) {
			var e entry
			check(c.t, json.Unmarshal(line, &e))
			e["log_of_node"] = m.ID()
			if e["by"] != nil {
				entries = append(entries, e)
			}
		}
	}
	return entries
}

// expect repeats do until it succeeds. Then one node must have one entry of the event with the given fields, and with
// ann's name and address. request names the API, tag or route that declares the event.
func (c *cluster) expect(request string, event audit.Event, fields string, do func() error) {
	c.t.Helper()
	c.newEntries()
	poll.NoError(c.t, bound, do)

	fields += fmt.Sprint(" by=User:ann host=", c.dialer.LocalAddr.(*net.TCPAddr).IP)
	entries, found := c.newEntries(), 0
	for _, e := range entries {
		if e["msg"] == string(event) && e.has(fields) {
			found++
		}
	}
	if found != 1 {
		c.t.Errorf("%s: %d entries say %q with %s, among %v", request, found, event, fields, entries)
	}
	if isAnnounced(request, event) && !c.wasAnnounced(entries, event) {
		c.t.Errorf("%s: %q does not follow an announcement: %v", request, event, entries)
	}
	c.seen[declared{request, event}] = true
}

// isAnnounced reports whether each such request is logged before it is executed. The others are routine, and are
// announced only at first, or they destroy nothing.
func isAnnounced(request string, event audit.Event) bool {
	switch event {
	case audit.OffsetsSet:
		return request == "AlterShareGroupOffsets"
	case audit.TopicsCreated:
		return request != "StreamsGroupHeartbeat"
	case audit.TopicsAutoCreated, audit.TransactionFenced, audit.SchemaRegistered, audit.FileCollected, audit.MemberRemoved:
		return false
	}
	return true
}

// wasAnnounced reports whether the node that has logged an event has announced a request of ann before it.
func (c *cluster) wasAnnounced(entries []entry, event audit.Event) bool {
	i := slices.IndexFunc(entries, func(e entry) bool { return e["msg"] == string(event) })
	return i >= 0 && anyEntry(entries[:i], audit.Requested, fmt.Sprint("by=User:ann log_of_node=", entries[i]["log_of_node"]))
}

// expectNone fails if do logs a change as done.
func (c *cluster) expectNone(what string, do func() error) {
	c.t.Helper()
	c.newEntries()
	poll.NoError(c.t, bound, do)

	for _, e := range c.newEntries() {
		if e["msg"] != string(audit.Requested) && e["msg"] != string(audit.Failed) {
			c.t.Errorf("%s has logged %v", what, e)
		}
	}
}

// anyEntry reports whether an entry has the event and the fields.
func anyEntry(entries []entry, event audit.Event, fields string) bool {
	return slices.ContainsFunc(entries, func(e entry) bool { return e["msg"] == string(event) && e.has(fields) })
}
