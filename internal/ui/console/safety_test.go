package console

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"html"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/admin/diagnose"
	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/certs/certstest"
	"github.com/chronik-go/chronik/internal/auth/tokens/tokenstest"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/testutil/long"
)

// enforced makes clients without a login super users, and enforces ACLs for all others.
func enforced(c *config.Node) {
	c.Kafka = map[string]string{config.SuperUsers: "User:ANONYMOUS", config.AuthorizerMode: config.AuthorizerEnforce}
}

// logIn creates a user, and logs the site's browser in as this user.
func (s *site) logIn(user string) {
	s.t.Helper()
	s.must(s.SetPassword(s.t.Context(), user, "secret-"+user))
	if status, body := s.ask("POST", "/login", url.Values{"user": {user}, "password": {"secret-" + user}, "to": {"/topics"}}); status != http.StatusOK {
		s.t.Fatalf("the login of %s: %d\n%s", user, status, body)
	}
}

// permit creates an ACL for ann.
func (s *site) permit(p auth.Permission, op auth.Operation, kind auth.ResourceType, name, host string) {
	s.t.Helper()
	s.must(s.CreateACLs(s.t.Context(), []auth.ACL{{Resource: auth.Resource{Type: kind, Name: name, Pattern: auth.Literal},
		Principal: "User:ann", Host: host, Operation: op, Permission: p}}))
}

// A backup has the cluster's secret and the users' credentials. They make no cookie without the
// password.
func TestABackupMakesNoLogin(t *testing.T) {
	s := serve(t, func(c *config.Node) { c.ConsoleAccess = config.ForUsers })
	s.must(s.SetPassword(t.Context(), "root", "secret-root"))
	users := s.node.Users()
	stored := users.Credential("root", auth.SCRAM512)
	for what, c := range map[string]struct {
		key  []byte
		want int
	}{
		"no key": {nil, http.StatusUnauthorized}, "the stored key": {stored.StoredKey, http.StatusUnauthorized},
		"the server's key": {stored.ServerKey, http.StatusUnauthorized}, "the password": {users.ClientKey("root", "secret-root"), http.StatusOK},
	} {
		cookie := session{user: "root", key: c.key, ends: uint64(time.Now().Add(time.Hour).Unix())}.cookie(users)
		if status, _ := s.ask("GET", "/topics", nil, "Cookie", (&Console{node: s.node}).cookieName()+"="+cookie); status != c.want {
			t.Errorf("a cookie made with %s: %d, want %d", what, status, c.want)
		}
	}
}

// A certificate for Prometheus opens no console on a node whose Kafka clients need passwords, and
// the reverse, unless --console-access says so.
func TestTheConsoleAdmitsOnlyTheClientsOfListeners(t *testing.T) {
	ca := certstest.New(t, "ca")
	admins := filepath.Join(t.TempDir(), "admins")
	if err := os.WriteFile(admins, []byte("root:secret-root\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		listener, access      string
		certificate, password int
	}{
		{"sasl_ssl://127.0.0.1:0", "", http.StatusUnauthorized, http.StatusOK},
		{"sasl_ssl://127.0.0.1:0?client-auth=required", "", http.StatusUnauthorized, http.StatusForbidden},
		{"ssl://127.0.0.1:0", "", http.StatusOK, http.StatusForbidden},
		{"sasl_ssl://127.0.0.1:0", config.ForUsers, http.StatusOK, http.StatusOK},
	} {
		s := serve(t, func(n *config.Node) {
			n.CertsDir, n.KafkaAddr, n.BootstrapUserFile, n.ConsoleAccess = ca.Dir(1), c.listener, admins, c.access
		})
		s.addr = "https://" + s.node.AdminAddr()
		show := func(name string) {
			s.client.Transport = &http.Transport{DisableKeepAlives: true, TLSClientConfig: ca.ClientConfig(name, time.Hour)}
		}
		show("prometheus")
		metrics, _ := s.ask("GET", "/metrics", nil)
		certificate, _ := s.ask("GET", "/topics", nil)
		show("")
		password, _ := s.ask("POST", "/login", url.Values{"user": {"root"}, "password": {"secret-root"}, "to": {"/topics"}})
		if metrics != http.StatusOK || certificate != c.certificate || password != c.password {
			t.Errorf("%+v: metrics %d, a certificate %d, a password %d", c, metrics, certificate, password)
		}
	}
}

// A form works as the first request of a person, as after five idle minutes.
func TestAChangeMayBeTheFirstRequest(t *testing.T) {
	if status, body := serve(t).ask("POST", "/moves", url.Values{}); status != http.StatusOK {
		t.Errorf("%d\n%s", status, body)
	}
}

// Schemas that a person has read are not shown after the permission to read them is gone.
func TestSchemasEndWithThePermissionToReadThem(t *testing.T) {
	s := serve(t, enforced)
	s.topic("t", 1)
	s.topic(client.SchemasTopic, 1)
	value, err := json.Marshal(map[string]any{"subject": "t-value", "version": 1, "id": 17, "schema": personSchema})
	s.must(err)
	s.write(&kgo.Record{Topic: client.SchemasTopic, Key: []byte(`{"keytype":"SCHEMA","subject":"t-value","version":1}`),
		Value: value}, &kgo.Record{Topic: "t", Value: append([]byte{0, 0, 0, 0, 17}, annAvro...)})
	s.permit(auth.Allow, auth.Read, auth.Topic, "*", "*")
	s.logIn("ann")
	decoded := func() bool { return strings.Contains(html.UnescapeString(s.page("/topic?name=t")), `"name":"ann"`) }
	if !decoded() {
		t.Error("the value is not decoded")
	}
	s.permit(auth.Deny, auth.Read, auth.Topic, client.SchemasTopic, "*")
	if decoded() {
		t.Error("the value is decoded with a schema that ann may not read")
	}
}

// The page of a record is not much larger than the record, and shows broken JSON as text.
func TestOddRecordsMakeSmallPages(t *testing.T) {
	s := serve(t)
	s.topic("t", 1)
	deep := strings.Repeat("[", 2000) + strings.Repeat("1,", 2000) + "1" + strings.Repeat("]", 2000)
	for i, r := range []*kgo.Record{
		{Value: []byte(deep)}, {Key: []byte(deep)}, {Value: []byte(`{"id":1,"items":[`)},
		{Headers: slices.Repeat([]kgo.RecordHeader{{}}, 20_000)},
	} {
		r.Topic = "t"
		s.write(r)
		body := html.UnescapeString(s.page(fmt.Sprintf("/record?name=t&partition=0&offset=%d", i)))
		if len(body) > 100_000 || !strings.Contains(body, string(r.Value)) {
			t.Errorf("record %d makes a page of %d bytes, or is not on it", i, len(body))
		}
	}
	if body := s.page("/topic?name=t&find=" + url.QueryEscape("items.0 = 1")); !strings.Contains(body, "finds nothing in 4 records") {
		t.Errorf("a search in broken JSON:\n%s", body)
	}
}

// A search keeps to its bytes also among large records, and misses none of them.
func TestSearchesEndAmongLargeRecords(t *testing.T) {
	long.TestOrRace(t)
	s := serve(t)
	s.topic("t", 1)
	const large = 64
	value := make([]byte, 600_000)
	rand.Read(value) // so that it is not compressed
	for range large {
		s.write(&kgo.Record{Topic: "t", Value: value})
	}
	q := client.Newest{Topic: "t", Match: func(*kgo.Record) bool { return false }, Most: 1, Within: bound, Bytes: 2 << 20}
	var searched int64
	for range 2 * large {
		found, err := s.Newest(t.Context(), q)
		s.must(err)
		if found.Searched > large/4 {
			t.Fatalf("a search of 2 MiB has read %d records of 600 kB", found.Searched)
		}
		if searched, q.Before = searched+found.Searched, found.Before; len(q.Before) == 0 {
			break
		}
	}
	if searched != large {
		t.Errorf("%d of %d records were searched", searched, large)
	}
}

// Super users that a node was started with stay super users when the cluster has a list of its own.
func TestSuperUsersOfANodesStartAreNotHidden(t *testing.T) {
	s := serve(t, enforced)
	s.configure(config.SuperUsers, "User:root")
	a, err := diagnose.RunAudit(t.Context(), s.Cluster)
	s.must(err)
	if want := []auth.Principal{auth.Anonymous, "User:root"}; !slices.Equal(a.SuperUsers, want) {
		t.Errorf("the audit names the super users %v, want %v", a.SuperUsers, want)
	}
	if body := s.page("/access?who=ANONYMOUS&op=Read&kind=Topic&name=t"); !strings.Contains(body, "<b>Yes</b>") {
		t.Errorf("may ANONYMOUS read:\n%s", body)
	}
}

// The answer to "may ann read t" names the addresses from which it is another one.
func TestTheAnswerNamesAddressesWithOtherRules(t *testing.T) {
	s := serve(t, enforced)
	s.permit(auth.Allow, auth.Read, auth.Topic, "t", "192.0.2.7")
	s.permit(auth.Allow, auth.Read, auth.Topic, "other", "192.0.2.8")
	_, answer, _ := strings.Cut(s.page("/access?who=ann&op=Read&kind=Topic&name=t"), "<output")
	answer, _, _ = strings.Cut(answer, "</output>")
	if !strings.Contains(answer, "<b>No</b>") || !strings.Contains(answer, "<b>Yes</b> from 192.0.2.7") || strings.Contains(answer, "192.0.2.8") {
		t.Errorf("the answer is %s", answer)
	}
}

// The form for a new user replaces no password, unless the person asks for that.
func TestANewUserReplacesNoPassword(t *testing.T) {
	s := serve(t)
	s.must(s.SetPassword(t.Context(), "ann", "secret-ann"))
	form := url.Values{"user": {"ann"}, "password": {"another-one"}}
	if status, _ := s.ask("POST", "/access/user", form); status != http.StatusConflict || auth.CheckPassword("ann", "secret-ann", s.node.Users()) != nil {
		t.Errorf("a second user with the name: %d", status)
	}
	form.Set("replace", "1")
	if status, _ := s.ask("POST", "/access/user", form); status != http.StatusOK || auth.CheckPassword("ann", "another-one", s.node.Users()) != nil {
		t.Errorf("a new password: %d", status)
	}
}

// Browsers send the ends of lines as CR LF. The record has them as the person has typed them.
func TestWrittenLinesEndAsTyped(t *testing.T) {
	s := serve(t)
	s.topic("t", 1)
	s.ask("POST", "/topic/write?name=t", url.Values{"value": {"a\r\nb"}})
	if r, err := s.Record(t.Context(), "t", 0, 0); err != nil || string(r.Value) != "a\nb" {
		t.Errorf("%v, %v", r, err)
	}
}

// The commands that refusals name give the permissions that a page or a change needs.
func TestRefusalsNameThePermissionThatHelps(t *testing.T) {
	s := serve(t, enforced)
	s.topic("t", 1)
	s.write(&kgo.Record{Topic: "t"})
	s.commit("g", "t", 1)
	s.logIn("ann")
	command := regexp.MustCompile(`chronik acl allow ann ([a-z,-]+) --(topic|group|cluster) ?([a-z]*) -b \S+<`)
	// through repeats a request until it is served, and grants each permission that a refusal
	// names.
	through := func(method, path string, form url.Values) string {
		t.Helper()
		for range 3 {
			status, body := s.ask(method, path, form)
			if status == http.StatusOK {
				return body
			}
			m := command.FindStringSubmatch(body)
			if status != http.StatusForbidden || m == nil {
				t.Fatalf("%s %s: %d\n%s", method, path, status, body)
			}
			kind, name := map[string]auth.ResourceType{"topic": auth.Topic, "group": auth.Group, "cluster": auth.Cluster}[m[2]], m[3]
			if kind == auth.Cluster {
				name = auth.ClusterName
			}
			for word := range strings.SplitSeq(m[1], ",") {
				op, err := auth.ParseOperation(word)
				s.must(err)
				s.permit(auth.Allow, op, kind, name, "*")
			}
		}
		t.Fatalf("%s %s is refused with the permissions that the refusals name", method, path)
		return ""
	}
	for _, path := range []string{"/topic/partitions?name=t", "/topic?name=t", "/topic/settings?name=t", "/group?name=g",
		"/nodes", "/settings", "/quotas", "/access"} {
		through("GET", path, nil)
	}
	through("POST", "/topic/write?name=t", url.Values{"value": {"x"}})
	s.permit(auth.Allow, auth.Read, auth.Topic, "new", "*") // for the page that follows
	through("POST", "/topics", url.Values{"name": {"new"}})
	through("POST", "/moves", url.Values{})
	through("POST", "/access/user", url.Values{"user": {"bob"}, "password": {"secret-bob"}})
	for _, c := range [][3]string{
		{"/group/offsets", "name=g&to=start"}, {"/setting/change", "of=topic:t&config=segment.ms&value=7d"},
		{"/topic/grow", "name=t&partitions=2"}, {"/group/delete", "name=g", "g"}, {"/topic/delete", "name=t", "t"},
	} {
		form := s.fields(through("GET", c[0]+"?"+c[1], nil), c[0])
		form.Set("typed", c[2])
		through("POST", c[0], form)
	}
}

// No page names a topic, a group or a user that the person may not see. The first page leads
// on to the others.
func TestNoPageNamesHiddenThings(t *testing.T) {
	s := serve(t, enforced)
	for _, name := range []string{"hers", "covert"} {
		s.topic(name, 1)
		s.write(&kgo.Record{Topic: name, Value: []byte(name)})
		s.commit("hers", name, 1)
		s.commit("covert", name, 1)
	}
	s.must(s.SetPassword(t.Context(), "covert", "secret-covert"))
	s.permit(auth.Allow, auth.Read, auth.Topic, "hers", "*")
	s.permit(auth.Allow, auth.Read, auth.Group, "hers", "*")
	pages := strings.Fields(`/ /topics?internal=1 /topic?name=hers /topic/partitions?name=hers /topic/groups?name=hers /topic/settings?name=hers
		/groups /group?name=hers /group/offsets?name=hers&to=start /group/delete?name=hers /nodes /moves /moves/cancel /access /quotas
		/find?q=cov /transactions?all=1 /settings /topic?name=__consumer_offsets`)
	naming := func() (out []string) {
		for _, path := range pages {
			for _, accept := range []string{"text/html", "application/json"} {
				if _, body := s.ask("GET", path, nil, "Accept", accept); strings.Contains(body, "covert") {
					out = append(out, path)
				}
			}
		}
		return out
	}
	if len(naming()) == 0 {
		t.Error("a super user sees no hidden name either")
	}
	for _, user := range []string{"ann", "stranger"} {
		if s.logIn(user); len(naming()) > 0 {
			t.Errorf("%s sees a hidden name on %v", user, naming())
		}
		if body := s.page("/"); !strings.Contains(body, "Your topics and groups") || !strings.Contains(body, "chronik acl allow "+user+" describe --cluster") {
			t.Errorf("the overview of %s:\n%s", user, body)
		}
	}
}

// A topic's page and a group's page give the group the same lag.
func TestLagIsTheSameOnAllPages(t *testing.T) {
	s := serve(t)
	s.topic("t", 2)
	s.write(&kgo.Record{Topic: "t"}, &kgo.Record{Topic: "t"}, &kgo.Record{Topic: "t", Partition: 1})
	s.commit("g", "t", 1)
	s.commit("h", "t", 2) // neither group has a commit in partition 1
	for _, path := range []string{"/groups", "/topic/groups?name=t"} {
		if body := s.page(path); !strings.Contains(body, `"behind">at least 1<`) || !strings.Contains(body, `"behind">unknown<`) {
			t.Errorf("%s:\n%s", path, body)
		}
	}
	for name, want := range map[string]string{"g": "at least 1 record behind", "h": "lag unknown"} {
		if body := s.page("/group?name=" + name); !strings.Contains(body, want) {
			t.Errorf("%s:\n%s", name, body)
		}
	}
}

// Older and Newer pass over the markers of transactions, and are missing at the ends of a
// partition.
func TestStepsLeadToRecords(t *testing.T) {
	s := serve(t)
	s.topic("t", 1)
	cl, err := kgo.NewClient(kgo.SeedBrokers(s.node.KafkaAddr()), kgo.TransactionalID("x"))
	s.must(err)
	defer cl.Close()
	for range 2 { // records at the offsets 0 and 2
		s.must(cl.BeginTransaction())
		s.must(cl.ProduceSync(t.Context(), &kgo.Record{Topic: "t"}).FirstErr())
		s.must(cl.EndTransaction(t.Context(), kgo.TryCommit))
	}
	step := regexp.MustCompile(`offset=(\d+)[^>]*>(Older|Newer)<`)
	for offset, want := range map[string]string{"0": "Newer 2", "2": "Older 0"} {
		all := step.FindAllStringSubmatch(s.page("/record?name=t&partition=0&offset="+offset), -1)
		if len(all) != 1 || all[0][2]+" "+all[0][1] != want {
			t.Errorf("offset %s leads to %q, want %s", offset, all, want)
		}
	}
}

// A person who may not see all topics is not told that a node may be stopped, or that all is well.
func TestHiddenTopicsPreventAYes(t *testing.T) {
	s := serve(t, enforced)
	s.topic("covert", 2)
	s.write(&kgo.Record{Topic: "covert"}, &kgo.Record{Topic: "covert", Partition: 1})
	s.permit(auth.Allow, auth.Describe, auth.Cluster, auth.ClusterName, "*")
	s.logIn("ann")
	body := s.page("/nodes")
	if strings.Contains(body, ">Yes") || strings.Contains(body, `"replicas">0<`) || strings.Contains(body, "covert") {
		t.Errorf("the nodes:\n%s", body)
	}
	body = s.page("/")
	if strings.Contains(body, "The cluster is healthy") || !strings.Contains(body, "may not describe") || strings.Contains(body, "covert") {
		t.Errorf("the overview:\n%s", body)
	}
	s.permit(auth.Allow, auth.Describe, auth.Topic, "*", "*")
	if !strings.Contains(s.page("/nodes"), ">Yes") || !strings.Contains(s.page("/"), "The cluster is healthy") {
		t.Error("ann gets no answer with the permission to describe all topics")
	}
}

// Records that a consumer with read_committed does not get are marked.
func TestAbortedRecordsAreMarked(t *testing.T) {
	s := serve(t)
	s.topic("t", 1)
	cl, err := kgo.NewClient(kgo.SeedBrokers(s.node.KafkaAddr()), kgo.TransactionalID("x"))
	s.must(err)
	defer cl.Close()
	for _, value := range []string{"kept", "undone", "open"} { // at the offsets 0, 2 and 4
		s.must(cl.BeginTransaction())
		s.must(cl.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Value: []byte(value)}).FirstErr())
		if value != "open" {
			s.must(cl.EndTransaction(t.Context(), value == "kept"))
		}
	}
	list := s.page("/topic?name=t")
	for _, want := range []string{"<summary>kept", "aborted</b> undone", "pending</b> open"} {
		if !strings.Contains(list, want) {
			t.Errorf("the list lacks %s", want)
		}
	}
	for offset, want := range map[string]bool{"0": false, "2": true} {
		if strings.Contains(s.page("/record?name=t&partition=0&offset="+offset), "aborted") != want {
			t.Errorf("the page of offset %s: aborted is not %v", offset, want)
		}
	}

	for _, path := range []string{"/topic?name=t", "/record?name=t&partition=0&offset=2"} {
		_, body := s.ask("GET", path, nil, "Accept", "application/json")
		if strings.Count(body, `"aborted"`) != 1 {
			t.Errorf("%s for programs: %s", path, body)
		}
	}

	file := s.page("/topic/export?name=t")
	if !strings.Contains(file, "kept") || strings.Count(file, "\n") != 1 {
		t.Errorf("the export has %s", file)
	}
}

// Passwords and their cookies stop working when the listeners begin to take tokens only.
func TestPasswordsEndWithTheirMechanisms(t *testing.T) {
	admins := filepath.Join(t.TempDir(), "admins")
	if err := os.WriteFile(admins, []byte("root:secret-root\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	keys := tokenstest.New(t).File()
	s := serve(t, func(n *config.Node) {
		n.KafkaAddr, n.BootstrapUserFile = "sasl_plaintext://127.0.0.1:0", admins
		n.Kafka = map[string]string{config.OAuthKeys: keys, config.OAuthIssuer: tokenstest.Issuer, config.OAuthAudience: tokenstest.Audience}
	})
	login := url.Values{"user": {"root"}, "password": {"secret-root"}, "to": {"/topics"}}
	s.ask("POST", "/login", login)
	form := s.fields(s.page("/setting/change?of=brokers&value=OAUTHBEARER&config="+config.SASLMechanisms), "/setting/change")
	s.ask("POST", "/setting/change", form)
	cookie, _ := s.ask("GET", "/topics", nil)
	if password, _ := s.ask("POST", "/login", login); cookie != http.StatusUnauthorized || password != http.StatusForbidden {
		t.Errorf("the cookie: %d, the password: %d", cookie, password)
	}
}
