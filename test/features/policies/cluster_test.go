package policies

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/node"
	"github.com/chronik-go/chronik/internal/node/nodetest"
	"github.com/chronik-go/chronik/internal/testutil/docpage"
	"github.com/chronik-go/chronik/internal/testutil/freeport"
	"github.com/chronik-go/chronik/internal/ui/cli"
	"github.com/chronik-go/chronik/internal/ui/console"
)

const (
	bound    = time.Minute
	password = "the-members-password"
)

// cluster enforces ACLs. Anonymous clients are super users, and the user ann may do everything with the topics and groups
// that begin with "payments.".
type cluster struct {
	t     *testing.T
	nodes []*node.Node
	// logins has each node's address for clients with a password.
	logins []string
	// admin is a super user, and member is ann.
	admin, member *kgo.Client
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func start(t *testing.T, size int, edits ...func(*config.Node)) *cluster {
	c := &cluster{t: t}
	ports, err := freeport.Ports(size)
	check(t, err)
	c.nodes = nodetest.Start(t, size, func(n *node.Node) node.Console { return console.New(n) }, func(cfg *config.Node) {
		login := fmt.Sprint("127.0.0.1:", ports[len(c.logins)])
		c.logins = append(c.logins, login)
		cfg.KafkaAddr = "plaintext://127.0.0.1:0,sasl_plaintext://" + login
		cfg.HTTP.Addr = "127.0.0.1:0"
		cfg.Kafka = map[string]string{
			config.AuthorizerMode: config.AuthorizerEnforce, config.SuperUsers: "User:ANONYMOUS", config.DeadLetterPrefix: "payments.",
			config.DeadLetterAutoCreate: "true", "offsets.topic.num.partitions": "1",
			"transaction.state.log.num.partitions": "1", "group.initial.rebalance.delay.ms": "0",
		}
		for _, edit := range edits {
			edit(cfg)
		}
	})

	c.apply(fmt.Sprintf(`
users: [{name: ann, password: {file: %s}}]
acls: [{principal: ann, allow: all, topic: payments.*}, {principal: ann, allow: all, group: payments.*}]`, c.file(password)))
	c.admin = c.connect(kgo.SeedBrokers(c.nodes[0].KafkaAddr()))
	c.member = c.connect(kgo.SeedBrokers(c.logins...), kgo.SASL(scram.Auth{User: "ann", Pass: password}.AsSha512Mechanism()))
	return c
}

func (c *cluster) connect(opts ...kgo.Opt) *kgo.Client {
	cl, err := kgo.NewClient(append(opts, kgo.MetadataMinAge(50*time.Millisecond), kgo.RecordDeliveryTimeout(bound))...)
	check(c.t, err)
	c.t.Cleanup(cl.Close)
	return cl
}

// file returns the path of a new file with a text.
func (c *cluster) file(text string) string {
	path := filepath.Join(c.t.TempDir(), "file")
	check(c.t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

// chronik runs a command as a super user, and returns all that it prints.
func (c *cluster) chronik(args ...string) (output string, err error) {
	return run(slices.Concat(args, []string{"--brokers", c.nodes[0].KafkaAddr()}))
}

// asMember runs a command as ann.
func (c *cluster) asMember(args ...string) (output string, err error) {
	return run(slices.Concat(args, []string{"--brokers", c.logins[0], "--user", "ann", "--password-file", c.file(password)}))
}

func run(args []string) (output string, err error) {
	var out, errs bytes.Buffer
	if code := cli.Main(append(args, "--timeout", bound.String()), &out, &errs); code != 0 {
		err = fmt.Errorf("chronik %s: code %d: %s", strings.Join(args, " "), code, &errs)
	}
	return out.String() + errs.String(), err
}

// must runs a command line as a super user. Its words are separated by spaces.
func (c *cluster) must(line string) string {
	c.t.Helper()
	output, err := c.chronik(strings.Fields(line)...)
	check(c.t, err)
	return output
}

func (c *cluster) apply(yaml string) string {
	c.t.Helper()
	return c.must("apply --execute -f " + c.file(yaml))
}

func (c *cluster) write(topic string) {
	c.t.Helper()
	check(c.t, c.admin.ProduceSync(c.t.Context(), &kgo.Record{Topic: topic, Key: []byte("k"), Value: []byte("v")}).FirstErr())
}

func (c *cluster) asAdmin() *kadm.Client { return kadm.NewClient(c.admin) }

// web sends a request to a host and path, follows redirects, and returns the last response.
func (c *cluster) web(method, target, contentType, body string) (status int, text string) {
	c.t.Helper()
	req, err := http.NewRequestWithContext(c.t.Context(), method, "http://"+target, strings.NewReader(body))
	check(c.t, err)
	req.Header.Set("Content-Type", contentType)

	resp, err := (&http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: bound}).Do(req)
	check(c.t, err)
	defer resp.Body.Close()
	all, err := io.ReadAll(resp.Body)
	check(c.t, err)
	return resp.StatusCode, string(all)
}

// page returns a page of the console, or its metrics.
func (c *cluster) page(path string) string {
	c.t.Helper()
	_, text := c.web("GET", c.nodes[0].AdminAddr()+path, "", "")
	return text
}

func (c *cluster) post(path string, form url.Values) (status int, text string) {
	c.t.Helper()
	return c.web("POST", c.nodes[0].AdminAddr()+path, "application/x-www-form-urlencoded", form.Encode())
}

// contains checks that a text has all parts. Runs of white space count as one space.
func contains(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(strings.Join(strings.Fields(text), " "), part) {
			t.Errorf("%q is missing in:\n%s", part, text)
		}
	}
}

// manualsExample returns the file that docs/policies.md shows.
func manualsExample(t *testing.T) string {
	page, err := os.ReadFile(docpage.Path(t, "docs/policies.md"))
	check(t, err)
	return regexp.MustCompile("(?s)```yaml\n(.*?)```").FindStringSubmatch(string(page))[1]
}

// effectiveConfig returns the value with which a topic works.
func (c *cluster) effectiveConfig(topic, name string) string {
	described, err := c.asAdmin().DescribeTopicConfigs(c.t.Context(), topic)
	check(c.t, err)
	for _, entry := range described[0].Configs {
		if entry.Key == name {
			return entry.MaybeValue()
		}
	}
	return ""
}
