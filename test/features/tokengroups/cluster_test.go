package tokengroups

import (
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/oauth"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/tokens/tokenstest"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/node"
	"github.com/chronik-go/chronik/internal/node/nodetest"
	"github.com/chronik-go/chronik/internal/testutil/freeport"
	"github.com/chronik-go/chronik/internal/testutil/poll"
	"github.com/chronik-go/chronik/internal/ui/console"
)

const bound = time.Minute

// cluster enforces ACLs. Everyone may use the topics that begin with "open", and all consumer groups. The group payments
// and the user bob may use the topics that begin with "pay", and the group contractors is denied them. The group admins
// has the super users. The topic pay has one record.
type cluster struct {
	provider *tokenstest.Provider
	nodes    []member
	root     *kgo.Client
	web      *http.Client // keeps its connections, so that different tokens share them
	names    int
}

// member is a node, with the address of its listener in proxy mode.
type member struct {
	*node.Node
	proxyMode string
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func start(t testing.TB, size int, edits ...func(*config.Node)) *cluster {
	c := &cluster{provider: tokenstest.New(t), web: &http.Client{Transport: &http.Transport{}, Timeout: bound}}
	ports, err := freeport.Ports(size)
	check(t, err)
	nodes := nodetest.Start(t, size, func(n *node.Node) node.Console { return console.New(n) }, func(cfg *config.Node) {
		one := fmt.Sprint("127.0.0.1:", ports[len(c.nodes)])
		c.nodes = append(c.nodes, member{proxyMode: one})
		cfg.KafkaAddr = "sasl_plaintext://127.0.0.1:0,sasl_plaintext://" + one + "?name=one&mode=one-address"
		cfg.Registry.Addr = "127.0.0.1:0"
		cfg.HTTP.Addr = "127.0.0.1:0"
		cfg.OIDC.GroupsClaim = "groups"
		cfg.Kafka = map[string]string{
			config.OAuthKeys: c.provider.File(), config.OAuthIssuer: tokenstest.Issuer, config.OAuthAudience: tokenstest.Audience, config.OAuthSkew: "0",
			config.SASLMechanisms: auth.OAuthBearer, config.AuthorizerMode: config.AuthorizerEnforce, config.SuperUsers: "Group:admins",
			config.DeadLetterPrefix: "open", "offsets.topic.num.partitions": "1",
		}
		for _, edit := range edits {
			edit(cfg)
		}
	})
	t.Cleanup(c.web.CloseIdleConnections)
	root := c.token("root", "admins")
	for i, n := range nodes {
		c.nodes[i].Node = n
		s := &client.Cluster{Client: connect(t, c.nodes[i].proxyMode, root)}
		poll.Until(t, bound, "groups are enabled", func() bool {
			who, err := s.WhoAmI(t.Context())
			return err == nil && who.GroupsEnabled
		})
	}
	c.root = connect(t, nodes[0].KafkaAddr(), root)
	created, err := kadm.NewClient(c.root).CreateTopics(t.Context(), 1, 1, map[string]*string{config.DeadLetterEnable: new("true")}, "pay", "open")
	check(t, err)
	check(t, created.Error())
	c.addACLs(t, kadm.NewACLs().Allow("User:*").Topics("open").Groups("g"))
	c.addACLs(t, kadm.NewACLs().Allow("Group:payments", "User:bob").Deny("Group:contractors").Topics("pay"))
	c.write(t, "first-payment")
	return c
}

// addACLs adds ACLs for all operations on prefixes.
func (c *cluster) addACLs(t testing.TB, acls *kadm.ACLBuilder) {
	results, err := kadm.NewClient(c.root).CreateACLs(t.Context(), acls.Operations(kadm.OpAll).ResourcePatternType(kadm.ACLPatternPrefixed))
	check(t, err)
	for _, r := range results {
		check(t, r.Err)
	}
}

func (c *cluster) write(t testing.TB, value string) {
	check(t, c.root.ProduceSync(t.Context(), &kgo.Record{Topic: "pay", Value: []byte(value)}).FirstErr())
}

// newName returns an unused name for a consumer group.
func (c *cluster) newName() string {
	c.names++
	return fmt.Sprint("g", c.names)
}

func (c *cluster) token(user string, groups ...string) string {
	return c.tokenUntil(time.Now().Add(time.Hour), user, groups...)
}

func (c *cluster) tokenUntil(expires time.Time, user string, groups ...string) string {
	claims := tokenstest.Claims(user, expires.Add(-time.Hour), time.Hour)
	if groups != nil {
		claims["groups"] = groups
	}
	return c.provider.Token(claims)
}

// among adds names of the length of UUIDs to groups, until there are count of them.
func among(count int, groups ...string) []string {
	for i := len(groups); i < count; i++ {
		groups = append(groups, fmt.Sprintf("%x%035d", i%16, i))
	}
	return groups
}

func connect(t testing.TB, addr, token string) *kgo.Client {
	cl, err := kgo.NewClient(kgo.SeedBrokers(addr), kgo.SASL(oauth.Auth{Token: token}.AsMechanism()), kgo.ProducerLinger(0),
		kgo.MetadataMinAge(50*time.Millisecond), kgo.RecordDeliveryTimeout(bound))
	check(t, err)
	t.Cleanup(cl.Close)
	return cl
}

// send makes an HTTP request to a host and path, and returns the whole response.
func (c *cluster) send(method, target, accept, token, body string) (status int, text string, err error) {
	req, err := http.NewRequest(method, "http://"+target, strings.NewReader(body))
	if err != nil {
		return 0, "", err
	}
	req.Header.Set("Authorization", "Bearer "+token)
	req.Header.Set("Accept", accept)
	resp, err := c.web.Do(req)
	if err != nil {
		return 0, "", err
	}
	defer resp.Body.Close()
	all, err := io.ReadAll(resp.Body)
	return resp.StatusCode, string(all), err
}

// conn is a Kafka connection that re-authenticates only when it is told to.
type conn struct{ net.Conn }

func dial(t testing.TB, addr, token string) conn {
	socket, err := net.Dial("tcp", addr)
	check(t, err)
	t.Cleanup(func() { socket.Close() })
	k := conn{socket}
	check(t, k.logIn(token))
	return k
}

// ask sends a request of a version without tagged fields.
func (k conn) ask(req kmsg.Request) (kmsg.Response, error) {
	_ = k.SetDeadline(time.Now().Add(2 * bound))
	if _, err := k.Write(kmsg.NewRequestFormatter().AppendRequest(nil, req, 1)); err != nil {
		return nil, err
	}
	var size uint32
	if err := binary.Read(k, binary.BigEndian, &size); err != nil {
		return nil, err
	}
	frame := make([]byte, size)
	if _, err := io.ReadFull(k, frame); err != nil {
		return nil, err
	}
	resp := req.ResponseKind()
	return resp, resp.ReadFrom(frame[4:])
}

func (k conn) logIn(token string) error {
	if _, err := k.ask(&kmsg.SASLHandshakeRequest{Version: 1, Mechanism: auth.OAuthBearer}); err != nil {
		return err
	}
	resp, err := k.ask(&kmsg.SASLAuthenticateRequest{Version: 1, SASLAuthBytes: []byte("n,,\x01auth=Bearer " + token + "\x01\x01")})
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.(*kmsg.SASLAuthenticateResponse).ErrorCode)
}

// fetch waits for the batch at an offset of the topic pay.
func (k conn) fetch(offset int64) (string, error) {
	resp, err := k.ask(&kmsg.FetchRequest{
		Version: 4, ReplicaID: -1, MaxWaitMillis: int32(bound.Milliseconds()), MinBytes: 1, MaxBytes: 1,
		Topics: []kmsg.FetchRequestTopic{{Topic: "pay", Partitions: []kmsg.FetchRequestTopicPartition{{FetchOffset: offset, PartitionMaxBytes: 1}}}},
	})
	if err != nil {
		return "", err
	}
	p := resp.(*kmsg.FetchResponse).Topics[0].Partitions[0]
	return string(p.RecordBatches), kerr.ErrorForCode(p.ErrorCode)
}
