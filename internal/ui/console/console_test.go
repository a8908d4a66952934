package console

import (
	"encoding/json"
	"fmt"
	"html"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/node"
	"github.com/chronik-go/chronik/internal/node/nodetest"
	"github.com/chronik-go/chronik/internal/testutil/leaktest"
	"github.com/chronik-go/chronik/internal/testutil/long"
)

// bound is how long a busy machine may take for something.
const bound = time.Minute

func TestMain(m *testing.M) { leaktest.Main(m) }

// site is a node with its console, and a client of Kafka's protocol beside it.
type site struct {
	t *testing.T
	*client.Cluster
	node   *node.Node
	all    []*node.Node
	addr   string
	client http.Client
}

func serve(t *testing.T, edit ...func(*config.Node)) *site { return serveOf(t, 1, edit...) }

// serveOf starts a cluster, and returns the site of its first node.
func serveOf(t *testing.T, size int, edit ...func(*config.Node)) *site {
	t.Helper()
	return siteOf(t, nodetest.Start(t, size, func(n *node.Node) node.Console { return New(n) }, edit...))
}

// siteOf returns the site of a running cluster's first node.
func siteOf(t *testing.T, nodes []*node.Node) *site {
	t.Helper()
	n := nodes[0]
	cl, err := kgo.NewClient(kgo.SeedBrokers(n.KafkaAddr()), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cl.Close)
	s := &site{t: t, node: n, all: nodes, Cluster: &client.Cluster{Client: cl, Admin: kadm.NewClient(cl), Timeout: bound,
		Note: func(string) {}}, addr: "http://" + n.AdminAddr()}
	jar, _ := cookiejar.New(nil)
	s.client = http.Client{Jar: jar, Timeout: bound}
	t.Cleanup(s.client.CloseIdleConnections)
	return s
}

// ask makes a request with a header or two, and returns the status and the body.
func (s *site) ask(method, path string, form url.Values, header ...string) (int, string) {
	s.t.Helper()
	var body io.Reader
	if form != nil {
		body = strings.NewReader(form.Encode())
	}
	req, err := http.NewRequestWithContext(s.t.Context(), method, s.addr+path, body)
	if err != nil {
		s.t.Fatal(err)
	}
	if form != nil {
		req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	}
	for i := 0; i+1 < len(header); i += 2 {
		if req.Header.Set(header[i], header[i+1]); header[i] == "Host" {
			req.Host = header[i+1]
		}
	}
	res, err := s.client.Do(req)
	if err != nil {
		s.t.Fatal(err)
	}
	defer res.Body.Close()
	b, err := io.ReadAll(res.Body)
	if err != nil {
		s.t.Fatal(err)
	}
	// Tests name addresses from the root. One that would lead elsewhere stays relative.
	return res.StatusCode, strings.ReplaceAll(string(b), `="`+rootOf(res.Request), `="/`)
}

// page returns a page that must be there.
func (s *site) page(path string) string {
	s.t.Helper()
	status, body := s.ask("GET", path, nil)
	if status != http.StatusOK {
		s.t.Fatalf("%s: %d\n%s", path, status, body)
	}
	return body
}

func (s *site) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// configure sets a config of all brokers.
func (s *site) configure(name, value string) {
	s.t.Helper()
	s.must(s.Alter(s.t.Context(), kmsg.ConfigResourceTypeBroker, []string{""}, kadm.AlterConfig{Name: name, Value: &value}))
}

func (s *site) topic(name string, partitions int32) {
	s.t.Helper()
	_, err := s.Admin.CreateTopic(s.t.Context(), partitions, 1, nil, name)
	s.must(err)
}

func (s *site) write(records ...*kgo.Record) {
	s.t.Helper()
	s.must(s.Client.ProduceSync(s.t.Context(), records...).FirstErr())
}

func (s *site) commit(group, topic string, at int64) {
	s.t.Helper()
	o := kadm.Offsets{}
	o.AddOffset(topic, 0, at, -1)
	_, err := s.Admin.CommitOffsets(s.t.Context(), group, o)
	s.must(err)
}

// fields returns the form that a page shows for a path: what it carries.
func (s *site) fields(body, action string) url.Values {
	s.t.Helper()
	_, rest, ok := strings.Cut(body, `action="`+action+`"`)
	if !ok {
		s.t.Fatalf("no form for %s in\n%s", action, body)
	}
	rest, _, _ = strings.Cut(rest, "</form>")
	out := url.Values{}
	for _, m := range regexp.MustCompile(`name="([^"]*)" value="([^"]*)"`).FindAllStringSubmatch(rest, -1) {
		out.Set(m[1], html.UnescapeString(m[2]))
	}
	out.Del(onceField) // Tests send a form again on purpose.
	return out
}

// Each page is there for people and, as JSON, for programs.
func TestPagesAnswerPeopleAndPrograms(t *testing.T) {
	s := serve(t)
	if body := s.page("/"); !strings.Contains(body, "Name a topic") {
		t.Errorf("an empty cluster shows\n%s", body)
	}
	if status, body := s.ask("POST", "/topics", url.Values{"name": {"orders"}, "partitions": {"3"}}); status != 200 ||
		!strings.Contains(body, "chronik produce orders") {
		t.Errorf("after a topic was created: %d\n%s", status, body)
	}
	s.ask("POST", "/topic/write?name=orders", url.Values{"key": {"ann"}, "value": {`{"id":9007199254740993,"customer":{"id":4711}}`}, "headers": {"trace=7"}})
	for _, find := range []string{"", "4711", "customer.id = 4711", "key = ann", "header.trace = 7"} {
		if body := s.page("/topic?name=orders&find=" + url.QueryEscape(find)); !strings.Contains(body, "9007199254740993") {
			t.Errorf("%q does not find the record:\n%s", find, body)
		}
	}
	long := strings.Repeat("x", 3*clipped)
	s.ask("POST", "/topic/write?name=orders", url.Values{"value": {long}})
	if status, body := s.ask("GET", "/topic?name=orders&find=xx", nil, "Accept", "application/json"); status != 200 || !strings.Contains(body, long) {
		t.Errorf("a program gets a part of a long value: %d, %d bytes", status, len(body))
	}
	if body := s.page("/topic?name=orders&find=" + url.QueryEscape("customer.id = 471")); !strings.Contains(body, "None of 2 records matches") {
		t.Errorf("another number is found:\n%s", body)
	}
	s.commit("billing", "orders", 0)
	if body := s.page("/topic/groups?name=orders"); !strings.Contains(body, "billing") {
		t.Errorf("who reads the topic:\n%s", body)
	}
	for _, path := range []string{"/", "/schemas", "/topics", "/topic?name=orders", "/topic/partitions?name=orders",
		"/topic/settings?name=orders", "/topic/groups?name=orders", "/groups", "/group?name=billing", "/nodes", "/moves", "/access",
		"/transactions", "/settings", "/group/offsets?name=billing&to=end", "/group/delete?name=billing",
		"/topic/delete?name=orders", "/topic/grow?name=orders&partitions=5", "/topic/trim?name=orders&before=end",
		"/setting?of=brokers&config=log.retention.ms", "/setting/change?of=topic:orders&config=retention.ms&value=7d",
		"/node/drain?node=1", "/node/remove?node=1", "/moves/cancel", "/user/delete?user=ann"} {
		if body := s.page(path); !strings.Contains(body, "</html>") {
			t.Errorf("%s is not whole:\n%s", path, body)
		}
		if status, body := s.ask("GET", path, nil, "Accept", "application/json"); status != 200 || !json.Valid([]byte(body)) {
			t.Errorf("%s as JSON: %d %s", path, status, body)
		}
	}
	for _, path := range []string{"/nothing", "/topic?name=none", "/topic", "/group?name=none",
		"/record?name=orders&partition=9&offset=0", "/topic?name=orders&partition=7", "/topic?name=orders&from=never"} {
		if status, body := s.ask("GET", path, nil); status < 400 || !strings.Contains(body, "The request failed") {
			t.Errorf("%s: %d\n%s", path, status, body)
		}
	}
}

// A form that is too long writes nothing, instead of a part of it.
func TestLongFormsChangeNothing(t *testing.T) {
	s := serve(t)
	s.topic("t", 1)
	if status, body := s.ask("POST", "/topic/write?name=t",
		url.Values{"value": {strings.Repeat("x", maxForm)}}); status != http.StatusRequestEntityTooLarge ||
		!strings.Contains(body, "use the command line") {
		t.Errorf("%d\n%s", status, body)
	}
	if ends, err := s.Admin.ListEndOffsets(t.Context(), "t"); err != nil || ends["t"][0].Offset != 0 {
		t.Errorf("%v %v", ends, err)
	}
}

// Names and records are text wherever they stand, and every name can be looked at.
func TestUsersTextStaysText(t *testing.T) {
	s := serve(t)
	const evil = "<img src=x onerror=alert(1)>\u202e\"'&"
	s.topic("t", 1)
	s.write(&kgo.Record{Topic: "t", Key: []byte(evil), Value: []byte(evil), Headers: []kgo.RecordHeader{{Key: evil, Value: []byte(evil)}}})
	for _, name := range []string{evil, "..", "a/b", "?x=y", "%2e"} {
		s.commit(name, "t", 0)
		if body := s.page("/group?" + url.Values{"name": {name}}.Encode()); !strings.Contains(html.UnescapeString(body), "<h1>"+visible(name)+"</h1>") {
			t.Errorf("the page of group %q:\n%s", name, body)
		}
	}
	rate := 1.0
	s.must(s.SetQuotas(t.Context(), client.Entity{"client-id": new(evil)}, map[string]*float64{"producer_byte_rate": &rate}))
	for _, path := range []string{"/groups", "/topic?name=t", "/record?name=t&partition=0&offset=0",
		"/topic?" + url.Values{"name": {"t"}, "find": {evil}}.Encode(), "/group/delete?" + url.Values{"name": {evil}}.Encode(),
		"/find?q=img", "/quotas", "/quota?" + url.Values{"client-id": {evil}}.Encode(), "/quota/change?" +
			url.Values{"client-id": {evil}, "fetch": {"1"}}.Encode(), "/user/delete?" + url.Values{"user": {evil}}.Encode()} {
		body := s.page(path)
		if shown := regexp.MustCompile(`<[^>]*>`).ReplaceAllString(body, ""); strings.Contains(body, "<img src=x") ||
			strings.Contains(shown, "\u202e") || !strings.Contains(shown, "&lt;img src=x") {
			t.Errorf("%s:\n%s", path, body)
		}
	}
}

// A web page from elsewhere can neither change anything nor read.
func TestOtherSitesCannotAct(t *testing.T) {
	s := serve(t)
	if status, _ := s.ask("POST", "/topics", url.Values{"name": {"t"}}, "Sec-Fetch-Site", "cross-site", "Origin",
		"http://evil.example"); status != http.StatusForbidden {
		t.Errorf("a form of another site: %d", status)
	}
	if status, body := s.ask("GET", "/", nil, "Host", "evil.example", "User-Agent", "Mozilla/5.0"); status == http.StatusOK {
		t.Errorf("a site whose name leads here may read: %d\n%s", status, body)
	}
	if status, body := s.ask("GET", "/topics", nil, "X-Forwarded-For", "203.0.113.7"); status == http.StatusOK {
		t.Errorf("a proxy's client needs no login: %d\n%s", status, body)
	}
	if all, err := s.Topics(t.Context(), false); err != nil || len(all) != 0 {
		t.Errorf("%v %v", all, err)
	}
}

// Somebody who has logged in sees and does what the ACLs allow, until the user is deleted or gets
// another password.
func TestAUserSeesWhatTheUserMay(t *testing.T) {
	s := serve(t, func(c *config.Node) {
		c.ConsoleAccess = config.ForUsers
		c.Kafka = map[string]string{config.SuperUsers: "User:root;User:ANONYMOUS"}
	})
	s.topic("hers", 1)
	s.topic("theirs", 1)
	s.write(&kgo.Record{Topic: "hers", Value: []byte("a secret")})
	login := func(user, password string) (int, string) {
		return s.ask("POST", "/login", url.Values{"user": {user}, "password": {password}, "to": {"/topics"}})
	}
	if status, body := s.ask("GET", "/topics", nil); status != http.StatusUnauthorized || strings.Contains(body, "hers") {
		t.Errorf("without a login: %d\n%s", status, body)
	}
	for _, user := range []string{"ann", "root"} {
		s.must(s.SetPassword(t.Context(), user, "secret-"+user))
	}
	mode := config.AuthorizerTrial
	s.configure(config.AuthorizerMode, mode)
	s.must(s.CreateACLs(t.Context(),
		[]auth.ACL{{Resource: auth.Resource{Type: auth.Topic, Name: "hers", Pattern: auth.Literal}, Principal: "User:ann",
			Host: "*", Operation: auth.Describe, Permission: auth.Allow}}))
	mode = config.AuthorizerEnforce
	s.configure(config.AuthorizerMode, mode)
	if status, _ := login("ann", "wrong"); status != http.StatusUnauthorized {
		t.Errorf("a wrong password: %d", status)
	}
	if status, body := login("ann", "secret-ann"); status != 200 || !strings.Contains(body, "hers") || strings.Contains(body, "theirs") {
		t.Errorf("ann sees: %d\n%s", status, body)
	}
	if status, body := s.ask("GET", "/topic?name=hers", nil); status != http.StatusForbidden || !strings.Contains(body, "chronik acl allow") {
		t.Errorf("she may not read it: %d\n%s", status, body)
	}
	if status, _ := s.ask("GET", "/topic?name=theirs", nil); status < 400 {
		t.Errorf("she sees another topic: %d", status)
	}
	addr, err := url.Parse(s.addr)
	s.must(err)
	copied := s.client.Jar.Cookies(addr)[0].String()
	s.ask("POST", "/logout", url.Values{})
	if status, _ := s.ask("GET", "/topics", nil, "Cookie", copied); status != http.StatusUnauthorized {
		t.Errorf("with a copy of the cookie after she has logged out: %d", status)
	}
	login("ann", "secret-ann")
	s.must(s.SetPassword(t.Context(), "ann", "another-one"))
	if status, _ := s.ask("GET", "/topics", nil); status != http.StatusUnauthorized {
		t.Errorf("after a new password: %d", status)
	}
	login("ann", "another-one")
	s.must(s.DeleteUsers(t.Context(), []string{"ann"}))
	if status, _ := s.ask("GET", "/topics", nil); status != http.StatusUnauthorized {
		t.Errorf("after the user is gone: %d", status)
	}
}

// What another node answers is checked there, by the permissions of the person who looks and not by
// those of the node that asks.
func TestOtherNodesCheckWhoAsks(t *testing.T) {
	s := serveOf(t, 3, func(c *config.Node) {
		c.ConsoleAccess = config.ForUsers
		c.Kafka = map[string]string{config.SuperUsers: "User:ANONYMOUS", config.AuthorizerMode: config.AuthorizerEnforce}
	})
	s.topic("hers", 3)
	s.must(s.SetPassword(t.Context(), "ann", "secret-ann"))
	allow := func(op auth.Operation) {
		t.Helper()
		s.must(s.CreateACLs(t.Context(),
			[]auth.ACL{{Resource: auth.Resource{Type: auth.Topic, Name: "hers", Pattern: auth.Literal}, Principal: "User:ann",
				Host: "*", Operation: op, Permission: auth.Allow}}))
	}
	allow(auth.Describe)
	for p := range 3 {
		s.write(&kgo.Record{Topic: "hers", Partition: int32(p), Value: []byte("a secret")})
	}
	read := func(p int, want int) {
		t.Helper()
		var status int
		var body string
		for end := time.Now().Add(bound); time.Now().Before(end) && status != want; { // a node learns of a user and of an ACL slightly later
			s.ask("POST", "/login", url.Values{"user": {"ann"}, "password": {"secret-ann"}})
			if status, body = s.ask("GET", fmt.Sprintf("/record?name=hers&partition=%d&offset=0", p), nil); status != 200 &&
				strings.Contains(body, "a secret") {
				t.Fatal("a refusal has the record")
			}
			if want == http.StatusForbidden && status == 200 {
				break
			}
		}
		if status != want {
			t.Errorf("partition %d: %d instead of %d\n%s", p, status, want, body)
		}
	}
	for p := range 3 {
		read(p, http.StatusForbidden)
	}
	allow(auth.Read)
	for p := range 3 {
		read(p, http.StatusOK)
	}
}

// The form that moves offsets moves them as the page has shown it, or not at all.
func TestOffsetsMoveAsShownOrNotAtAll(t *testing.T) {
	s := serve(t)
	s.topic("t", 1)
	s.write(slices.Repeat([]*kgo.Record{{Topic: "t", Value: []byte("x")}}, 1)...)
	s.write(&kgo.Record{Topic: "t"}, &kgo.Record{Topic: "t"})
	s.commit("g", "t", 3)
	committed := func() int64 {
		t.Helper()
		all, err := s.Admin.FetchOffsets(t.Context(), "g")
		s.must(err)
		o, _ := all.Lookup("t", 0)
		return o.At
	}
	body := s.page("/group/offsets?name=g&to=start")
	if !strings.Contains(body, "reads up to 3 records again") {
		t.Errorf("the page shows\n%s", body)
	}
	form := s.fields(body, "/group/offsets")
	s.commit("g", "t", 2)
	if status, _ := s.ask("POST", "/group/offsets", form); status != http.StatusConflict || committed() != 2 {
		t.Errorf("after another commit: %d, committed %d", status, committed())
	}
	s.commit("g", "t", 3)
	if status, body := s.ask("POST", "/group/offsets", form); status != 200 || committed() != 0 {
		t.Errorf("as shown: %d, committed %d\n%s", status, committed(), body)
	}
}

func TestAShareGroupIsShownAndMoved(t *testing.T) {
	s := serve(t)
	s.topic("t", 1)
	s.write(&kgo.Record{Topic: "t"}, &kgo.Record{Topic: "t"}, &kgo.Record{Topic: "t"})
	_, err := s.Admin.FetchOffsets(t.Context(), "workers") // waits for the coordinator
	s.must(err)
	_, err = s.Admin.AlterShareGroupOffsets(t.Context(), "workers", kadm.Offsets{"t": {0: {At: 1}}})
	s.must(err)
	behind := func(lag string) {
		t.Helper()
		for page, want := range map[string]string{"/groups": ">share<", "/group?name=workers": ">Start<", "/topic/groups?name=t": ">workers<"} {
			if body := s.page(page); !strings.Contains(body, want) || !strings.Contains(body, `"behind">`+lag+"<") {
				t.Errorf("%s lacks %s, or the lag %s:\n%s", page, want, lag, body)
			}
		}
	}
	behind("2")
	s.ask("POST", "/group/offsets", s.fields(s.page("/group/offsets?name=workers&to=start"), "/group/offsets"))
	behind("3")
}

func TestAStreamsGroupShowsTasksAndStatuses(t *testing.T) {
	long.TestOrRace(t)
	s := serve(t)
	s.topic("t", 1)
	_, err := s.Admin.FetchOffsets(t.Context(), "app") // waits for the coordinator
	s.must(err)
	none := []kmsg.TaskIDs{}
	join := kmsg.StreamsGroupHeartbeatRequest{Group: "app", MemberID: "<m>", ShutdownApplication: true, ActiveTasks: none,
		StandbyTasks: none, WarmupTasks: none,
		Topology: &kmsg.StreamsGroupHeartbeatRequestTopology{
			Subtopologies: []kmsg.StreamsGroupHeartbeatRequestTopologySubtopology{{SubtopologyID: "7", SourceTopics: []string{"t"}}}}}
	for range 100 {
		resp, err := join.RequestWith(t.Context(), s.Client.SeedBrokers()[0])
		if s.must(err); len(resp.ActiveTasks) > 0 {
			break
		}
		time.Sleep(time.Duration(resp.HeartbeatIntervalMillis) * time.Millisecond)
	}
	body := s.page("/group?name=app")
	for _, want := range []string{"streams group", ">7_0<td>active<", "member &lt;m&gt; encountered"} {
		if !strings.Contains(body, want) {
			t.Errorf("%s is missing:\n%s", want, body)
		}
	}
}

// A topic that was created again under the same name is not the one that the page has shown.
func TestAnotherTopicOfTheSameNameIsNotDeleted(t *testing.T) {
	s := serve(t)
	s.topic("t", 1)
	form := s.fields(s.page("/topic/delete?name=t"), "/topic/delete")
	if status, _ := s.ask("POST", "/topic/delete", form); status != http.StatusBadRequest {
		t.Errorf("without its name: %d", status)
	}
	form.Set("typed", "t")
	_, err := s.Admin.DeleteTopic(t.Context(), "t")
	s.must(err)
	s.topic("t", 1)
	if status, _ := s.ask("POST", "/topic/delete", form); status != http.StatusConflict {
		t.Errorf("the new topic: %d", status)
	}
	form = s.fields(s.page("/topic/delete?name=t"), "/topic/delete")
	form.Set("typed", "t")
	if status, body := s.ask("POST", "/topic/delete", form); status != 200 {
		t.Errorf("as shown: %d\n%s", status, body)
	}
}

// The pages of a topic have all its records, the newest first, whatever partition they are in.
func TestRecordsComeNewestFirst(t *testing.T) {
	s := serve(t)
	s.topic("t", 3)
	const n = 180
	begin := time.Now().Add(-time.Hour).Truncate(time.Second)
	for i := range n {
		s.Client.Produce(t.Context(), &kgo.Record{Topic: "t", Partition: int32(i*i) % 3, Value: fmt.Appendf(nil, "r%03d", i),
			Timestamp: begin.Add(time.Duration(i) * time.Second)}, nil)
	}
	s.must(s.Client.Flush(t.Context()))
	next, want := "/topic?name=t", n-1
	for next != "" {
		body := s.page(next)
		for _, m := range regexp.MustCompile(`<summary>r(\d+)<`).FindAllStringSubmatch(body, -1) {
			if m[1] != fmt.Sprintf("%03d", want) {
				t.Fatalf("%s instead of %d on %s", m[1], want, next)
			}
			want--
		}
		m := regexp.MustCompile(`href="([^"]*)">Older records`).FindStringSubmatch(body)
		if next = ""; m != nil {
			next = html.UnescapeString(m[1])
		}
	}
	if want != -1 {
		t.Errorf("records from %d on are missing", want)
	}
	if body := s.page("/topic?name=t&from=" +
		url.QueryEscape(begin.Add(10*time.Second).UTC().Format(time.RFC3339))); strings.Contains(body, "r010") ||
		!strings.Contains(body, "r009") {
		t.Errorf("before a time:\n%s", body)
	}
}

// follow returns the answer that has the new records of a topic.
func (s *site) follow(topic string) *http.Response {
	s.t.Helper()
	req, err := http.NewRequestWithContext(s.t.Context(), "GET", s.addr+"/topic/follow?name="+topic, nil)
	s.must(err)
	res, err := s.client.Do(req)
	s.must(err)
	s.t.Cleanup(func() { res.Body.Close() })
	return res
}

// A page that follows a topic gets its new records.
func TestFollowingSendsNewRecords(t *testing.T) {
	s := serve(t)
	s.topic("t", 1)
	s.write(&kgo.Record{Topic: "t", Value: []byte("before")})
	res := s.follow("t")
	s.write(&kgo.Record{Topic: "t", Value: []byte("after")})
	got, buf := "", make([]byte, 4096)
	for !strings.Contains(got, "after") {
		n, err := res.Body.Read(buf)
		if got += string(buf[:n]); err != nil {
			t.Fatalf("%v after %q", err, got)
		}
	}
	if strings.Contains(got, "before") {
		t.Errorf("%q", got)
	}
}

// An answer that follows a topic ends with the right to read it: after a new password, and without
// the permission.
func TestFollowingEndsWithTheRightToRead(t *testing.T) {
	s := serve(t, func(c *config.Node) {
		c.ConsoleAccess = config.ForUsers
		c.Kafka = map[string]string{config.SuperUsers: "User:ANONYMOUS", config.AuthorizerMode: config.AuthorizerEnforce}
	})
	permit := func(topic string, p auth.Permission) {
		t.Helper()
		s.must(s.CreateACLs(t.Context(),
			[]auth.ACL{{Resource: auth.Resource{Type: auth.Topic, Name: topic, Pattern: auth.Literal}, Principal: "User:ann",
				Host: "*", Operation: auth.Read, Permission: p}}))
	}
	for topic, end := range map[string]func(){
		"new-password":  func() { s.must(s.SetPassword(t.Context(), "ann", "another-one")) },
		"no-permission": func() { permit("no-permission", auth.Deny) },
	} {
		s.topic(topic, 1)
		s.must(s.SetPassword(t.Context(), "ann", "secret-ann"))
		permit(topic, auth.Allow)
		s.ask("POST", "/login", url.Values{"user": {"ann"}, "password": {"secret-ann"}})
		res := s.follow(topic)
		if res.StatusCode != http.StatusOK {
			t.Fatalf("%s: %d", topic, res.StatusCode)
		}
		end()
		s.write(&kgo.Record{Topic: topic, Value: []byte("a secret")})
		if body, err := io.ReadAll(res.Body); err != nil || strings.Contains(string(body), "a secret") {
			t.Errorf("%s: %v after %q", topic, err, body)
		}
	}
}
