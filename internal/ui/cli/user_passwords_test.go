package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/chronik-go/chronik/internal/admin/change"
	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/node"
	"github.com/chronik-go/chronik/internal/node/nodetest"
	"github.com/chronik-go/chronik/internal/testutil/freeport"
	"github.com/chronik-go/chronik/internal/testutil/poll"
	"github.com/chronik-go/chronik/internal/ui/console"
)

// passwordCluster enforces ACLs. Its users are the super user admin, and ann and bob, who may read the topic t. Each one's
// password is "first-" and its name.
type passwordCluster struct {
	t       *testing.T
	nodes   []*node.Node
	gateway string // of the last node
}

func startPasswordCluster(t *testing.T, size int) *passwordCluster {
	beside(t)
	ports, err := freeport.Ports(size)
	noErrors(t, err)

	c := &passwordCluster{t: t}
	admins := savedSecret(t, "admin:first-admin")
	c.nodes = nodetest.Start(t, size, func(n *node.Node) node.Console { return console.New(n) }, func(cfg *config.Node) {
		c.gateway = fmt.Sprint("127.0.0.1:", ports[0])
		ports = ports[1:]
		cfg.HTTP.Addr = c.gateway
		cfg.Registry.Addr = "127.0.0.1:0"
		cfg.KafkaAddr = "sasl_plaintext://127.0.0.1:0"
		cfg.BootstrapUserFile = admins
		cfg.ConsoleAccess = config.ForUsers
		cfg.Kafka = map[string]string{
			config.SASLMechanisms: "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512", config.AuthorizerMode: config.AuthorizerEnforce,
		}
	})
	reach(t, c.nodes[0].KafkaAddr())

	c.administer("topic create t -p 1")
	for _, user := range []string{"ann", "bob"} {
		c.administer("user create " + user + " --from - <<< first-" + user)
		c.administer("acl allow " + user + " read --topic t")
	}
	return c
}

// run runs a command, which reads what follows " <<< ". The output has both streams, with single spaces between words.
func (c *passwordCluster) run(user, password, command string) (code int, output string) {
	command, input, _ := strings.Cut(command, " <<< ")
	args := append(strings.Fields(command), "--user", user, "--password-file", savedSecret(c.t, password))
	code, out, errs := chronik(c.t, input, args...)
	return code, strings.Join(strings.Fields(out+" "+errs), " ")
}

func (c *passwordCluster) expect(user, password, command string, wantCode int, says ...string) string {
	c.t.Helper()
	code, output := c.run(user, password, command)
	for _, want := range append(says, "") {
		if code != wantCode || !strings.Contains(output, want) {
			c.t.Fatalf("%s: want code %d and %q, got code %d: %s", command, wantCode, want, code, output)
		}
	}
	return output
}

func (c *passwordCluster) administer(command string, says ...string) string {
	c.t.Helper()
	return c.expect("admin", "first-admin", command, 0, says...)
}

// application is a client with one connection.
type application struct {
	*kgo.Client
	name   string
	socket net.Conn
}

// connect logs in at a node, with a mechanism that depends on the node. The client can't connect a second time.
func (c *passwordCluster) connect(at int, id, user, password string) (*application, error) {
	login := scram.Auth{User: user, Pass: password}
	mechanisms := []sasl.Mechanism{login.AsSha512Mechanism(), login.AsSha256Mechanism(), plain.Auth{User: user, Pass: password}.AsMechanism()}

	socket, err := net.Dial("tcp", c.nodes[at].KafkaAddr())
	noErrors(c.t, err)
	unused := make(chan net.Conn, 1)
	unused <- socket
	close(unused)
	dial := func(context.Context, string, string) (net.Conn, error) {
		if socket := <-unused; socket != nil {
			return socket, nil
		}
		return nil, errors.New("the connection was closed")
	}

	cl, err := kgo.NewClient(kgo.SeedBrokers(c.nodes[at].KafkaAddr()), kgo.SASL(mechanisms[at]), kgo.Dialer(dial), kgo.ClientID(id),
		kgo.DisableClientMetrics())
	noErrors(c.t, err)
	c.t.Cleanup(cl.Close)

	a := &application{Client: cl, name: fmt.Sprintf("%s of %s at node %d", id, user, at+1), socket: socket}
	return a, a.ask(c.t)
}

func (a *application) ask(t *testing.T) error {
	_, err := a.SeedBrokers()[0].Request(t.Context(), kmsg.NewPtrApiVersionsRequest())
	return err
}

// connectEverywhere returns a client at each node.
func (c *passwordCluster) connectEverywhere(id, user, password string) (all []*application) {
	c.t.Helper()
	for at := range c.nodes {
		a, err := c.connect(at, id, user, password)
		noErrors(c.t, err)
		all = append(all, a)
	}
	return all
}

func (c *passwordCluster) wantServed(clients ...[]*application) {
	c.t.Helper()
	for _, a := range slices.Concat(clients...) {
		if err := a.ask(c.t); err != nil {
			c.t.Errorf("%s: %v", a.name, err)
		}
	}
}

// wantClosed waits until the nodes close idle connections by themselves.
func (c *passwordCluster) wantClosed(clients []*application) {
	c.t.Helper()
	for _, a := range clients {
		noErrors(c.t, a.socket.SetReadDeadline(time.Now().Add(30*time.Second)))
		if _, err := a.socket.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
			c.t.Errorf("%s is not closed: %v", a.name, err)
		}
	}
}

func (c *passwordCluster) wantRejected(user, password string) {
	c.t.Helper()
	for at := range c.nodes {
		if a, err := c.connect(at, "late", user, password); !errors.Is(err, kerr.SaslAuthenticationFailed) {
			c.t.Errorf("%s with %s: %v", a.name, password, err)
		}
	}
}

// browser keeps its cookies and its connections.
type browser struct {
	c *passwordCluster
	http.Client
}

func (c *passwordCluster) newBrowser() *browser {
	jar, err := cookiejar.New(nil)
	noErrors(c.t, err)
	b := &browser{c, http.Client{Jar: jar, Timeout: bound, Transport: &http.Transport{}}}
	c.t.Cleanup(b.CloseIdleConnections)
	return b
}

func (b *browser) want(status int, says string, res *http.Response, err error) {
	t := b.c.t
	t.Helper()
	noErrors(t, err)
	defer res.Body.Close()
	page, err := io.ReadAll(res.Body)
	if err != nil || res.StatusCode != status || !strings.Contains(string(page), says) {
		t.Fatalf("%s: want %d and %q, got %d, %v: %s", res.Request.URL.Path, status, says, res.StatusCode, err, page)
	}
}

// open gets a page of the last node's console, or posts a form to it.
func (b *browser) open(path, form string, status int, says string) {
	b.c.t.Helper()
	target := "http://" + b.c.nodes[len(b.c.nodes)-1].AdminAddr() + path
	if form == "" {
		res, err := b.Get(target)
		b.want(status, says, res, err)
		return
	}
	res, err := b.Post(target, "application/x-www-form-urlencoded", strings.NewReader(form))
	b.want(status, says, res, err)
}

func (b *browser) gatewayURL(user, password, path string) string {
	return (&url.URL{Scheme: "http", User: url.UserPassword(user, password), Host: b.c.gateway}).String() + path
}

func (b *browser) useGateway(user, password string, status int) {
	b.c.t.Helper()
	res, err := b.Get(b.gatewayURL(user, password, "/topics"))
	b.want(status, "", res, err)
}

// setThroughKafka sets a password with a new salt, as Strimzi does at each reconciliation.
func (c *passwordCluster) setThroughKafka(user, password string) error {
	login := scram.Auth{User: "admin", Pass: "first-admin"}.AsSha512Mechanism()
	cl, err := kgo.NewClient(kgo.SeedBrokers(c.nodes[0].KafkaAddr()), kgo.SASL(login))
	noErrors(c.t, err)
	defer cl.Close()
	return (&client.Cluster{Client: cl}).SetPassword(c.t.Context(), user, password)
}

func TestAPasswordIsRotatedWithoutDowntime(t *testing.T) {
	c := startPasswordCluster(t, 3)
	before := c.connectEverywhere("before", "ann", "first-ann")
	bystanders := c.connectEverywhere("bystander", "bob", "first-bob")
	session := c.newBrowser()
	session.open("/login", "user=ann&password=first-ann", http.StatusOK, "")

	c.administer("user rotate ann --from - <<< second-ann", "stays valid until you run")
	updated := c.connectEverywhere("updated", "ann", "second-ann")
	for _, a := range c.connectEverywhere("nightly-7", "ann", "first-ann") {
		a.Close()
	}
	session.open("/account", "", http.StatusOK, "User:ann")
	c.newBrowser().open("/login", "user=ann&password=second-ann", http.StatusOK, "")
	web := c.newBrowser()
	web.useGateway("ann", "second-ann", http.StatusOK)
	web.useGateway("ann", "first-ann", http.StatusOK)
	res, err := web.Get("http://ann:first-ann@" + c.nodes[1].RegistryAddr() + "/schemas/types")
	web.want(http.StatusOK, "", res, err)

	if err := c.setThroughKafka("ann", "second-ann"); err == nil || !strings.Contains(err.Error(), "being rotated") {
		t.Errorf("Kafka's API during the rotation: %v", err)
	}
	for _, password := range []string{"first-ann", "second-ann"} {
		c.administer("apply -f - --execute <<< users: [{name: ann, password: {file: " + savedSecret(t, password) + "}}]")
	}
	c.wantServed(before, updated)

	poll.Until(t, bound, "the nightly job has left", func() bool {
		return strings.Contains(c.administer("user rotations"), "ann nightly-* 127.0.0.1 0")
	})
	listed := c.administer("user rotations", "ann before 127.0.0.1 3 now on command", "ann chronik-console", "ann http 127.0.0.1 1",
		"ann schema-registry")
	if strings.Contains(listed, "updated") || strings.Contains(listed, "bystander") {
		t.Errorf("other clients are listed: %s", listed)
	}
	c.expect("bob", "first-bob", "user rotations ann", 1, "describe --cluster")
	if _, status := c.run("admin", "first-admin", "cluster status"); !strings.Contains(status, `the old password of the user "ann"`) {
		t.Errorf("the status lacks the rotation: %s", status)
	}

	c.expect("admin", "first-admin", "user end-rotation ann", 1, "ann before 127.0.0.1 3")
	c.wantServed(before)
	c.administer("user end-rotation ann --execute")
	c.wantRejected("ann", "first-ann")
	c.wantClosed(before)
	c.wantServed(updated, bystanders)
	session.open("/account", "", http.StatusUnauthorized, "")
	web.useGateway("ann", "first-ann", http.StatusUnauthorized)
	web.useGateway("ann", "second-ann", http.StatusOK)

	c.administer("user rotate ann --from - <<< third-ann")
	c.administer("user end-rotation ann --at 3s --execute")
	c.wantClosed(updated)
	c.wantRejected("ann", "second-ann")
	noErrors(t, c.setThroughKafka("ann", "third-ann"))
}

func TestOnlyChroniksCommandsEndConnections(t *testing.T) {
	c := startPasswordCluster(t, 3)
	thieves := c.connectEverywhere("thief", "ann", "first-ann")
	bystanders := c.connectEverywhere("bystander", "bob", "first-bob")
	noErrors(t, c.setThroughKafka("ann", "first-ann"))
	c.wantServed(thieves)

	session := c.newBrowser()
	session.open("/login", "user=ann&password=first-ann", http.StatusOK, "")
	web := c.newBrowser()
	web.useGateway("ann", "first-ann", http.StatusOK)
	req, err := http.NewRequest(http.MethodGet, web.gatewayURL("ann", "first-ann", "/topics/t/records"), nil)
	noErrors(t, err)
	req.Header.Set("Accept", "text/event-stream")
	stream, err := c.newBrowser().Do(req)
	noErrors(t, err)
	defer stream.Body.Close()

	c.administer("user create ann --execute --from - <<< second-ann")
	c.administer("produce t <<< salary")
	if err := thieves[0].ask(t); err == nil {
		t.Error("a request is served after the replacement")
	}
	c.wantClosed(thieves[1:])
	c.wantRejected("ann", "first-ann")
	session.open("/account", "", http.StatusUnauthorized, "")
	web.useGateway("ann", "second-ann", http.StatusOK)
	if events, err := io.ReadAll(stream.Body); err != nil || stream.StatusCode != http.StatusOK || strings.Contains(string(events), "salary") {
		t.Errorf("the stream has the status %d, and ends with %v after %s", stream.StatusCode, err, events)
	}

	loaders := c.connectEverywhere("loader-1", "ann", "second-ann")
	others := c.connectEverywhere("other", "ann", "second-ann")
	c.expect("bob", "first-bob", "client disconnect --of-user ann --execute", 1, "alter --cluster", "every record")
	c.expect("admin", "first-admin", "client disconnect --client-id loader-*", 1, "ann loader-1 127.0.0.1 3")
	c.wantServed(loaders)
	c.administer("client disconnect --client-id loader-* --execute", "Disconnected 1 client")
	c.wantClosed(loaders)
	c.wantServed(others, bystanders)

	c.administer("client disconnect --of-user admin --execute", "Disconnected 1 client")
	c.administer("user delete ann --execute")
	c.wantClosed(others)
	c.wantServed(bystanders)
}

func TestAUserChangesItsOwnPasswordOnlyWithThePresentOne(t *testing.T) {
	c := startPasswordCluster(t, 1)
	c.expect("ann", "first-ann", "user create ann", 1, "--execute")
	c.expect("ann", "first-ann", "user create bob --execute", 1, "every record")
	c.expect("ann", "first-ann", "user rotate ann", 1, "every record")
	c.expect("ann", "first-ann", "user passwd --execute --from - <<< second-ann", 0)
	c.wantRejected("ann", "first-ann")

	session := c.newBrowser()
	session.open("/login", "user=ann&password=second-ann", http.StatusOK, "")
	session.open("/account/password", "present=guess&password=third-ann&repeated=third-ann", http.StatusBadRequest, "present password is wrong")
	session.open("/account/password", "present=second-ann&password=third-ann&repeated=third-ann", http.StatusUnauthorized, "Log in")

	// This connection outlives its password, because Kafka's API ends none.
	cl, err := kgo.NewClient(kgo.SeedBrokers(c.nodes[0].KafkaAddr()), kgo.SASL(scram.Auth{User: "ann", Pass: "third-ann"}.AsSha512Mechanism()))
	noErrors(t, err)
	defer cl.Close()
	plan := func(user, present string) error {
		set, err := change.ParseSetPassword(user, "stolen")
		noErrors(t, err)
		_, err = set.Proving(present).Plan(t.Context(), &client.Cluster{Client: cl, Admin: kadm.NewClient(cl)})
		return err
	}
	noErrors(t, plan("ann", "third-ann"))
	if err := plan("bob", "first-bob"); !client.Denied(err) {
		t.Errorf("a change of another user: %v", err)
	}
	noErrors(t, c.setThroughKafka("ann", "fourth-ann"))
	if err := plan("ann", "third-ann"); !errors.Is(err, kerr.UnacceptableCredential) {
		t.Errorf("a change with a password that has ended: %v", err)
	}

	c.administer("user rotate ann --from - <<< fifth-ann")
	for _, mode := range []string{"enforce", "trial"} {
		c.administer("config alter brokers --set authorizer.mode=" + mode + " --execute")
		c.expect("ann", "fourth-ann", "user passwd --execute", 1, "only the new password")
	}
	c.expect("ann", "fifth-ann", "user create ann --execute --from - <<< sixth-ann", 0)
	c.wantRejected("ann", "fourth-ann")
	c.connectEverywhere("owner", "ann", "sixth-ann")
}

func TestAUserSeesOnlyItsOwnACLsQuotasAndPolicies(t *testing.T) {
	c := startPasswordCluster(t, 1)
	for _, command := range []string{
		"acl allow * read --group shared", "acl deny * read --topic merger", "acl allow bob write --topic bobs",
		"quota set user:ann produce=1MiB", "quota set user:* fetch=2MiB", "quota set user:bob produce=3MiB",
		"quota set client:bobs-job produce=4MiB", "policy set t --owner payments", "policy set bobs --owner bob",
	} {
		c.administer(command)
	}

	own := c.expect("ann", "first-ann", "whoami --permissions", 0, "Allow User:ann * Read Topic:t", "Read Group:shared",
		"user:ann produce=1MiB", "user:* fetch=2MiB", "t payments")
	if strings.Contains(own, "bob") || strings.Contains(own, "merger") {
		t.Errorf("ann sees what is not hers: %s", own)
	}
	c.expect("ann", "first-ann", "acl list", 1, "whoami --permissions")

	session := c.newBrowser()
	session.open("/login", "user=ann&password=first-ann", http.StatusOK, "")
	for _, says := range []string{"Topic:t", "produce=1MiB", "policy?prefix=t"} {
		session.open("/account", "", http.StatusOK, says)
	}
}

func TestAMisspeltUserDoesNotLookLikeSuccess(t *testing.T) {
	c := startPasswordCluster(t, 1)
	c.expect("admin", "first-admin", "user rotations an", 1, "the user an does not exist")
	c.expect("admin", "first-admin", "user rotations ann", 1, "the user ann has no old password")
	c.administer("user create an --execute", "The user an did not exist, and was created")
	c.administer("user create ann --execute", "The password of ann was replaced, and the user's connections were closed")
}
