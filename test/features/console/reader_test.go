package console

import (
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/node"
	"github.com/chronik-go/chronik/internal/node/nodetest"
	"github.com/chronik-go/chronik/internal/schema/registry"
	"github.com/chronik-go/chronik/internal/ui/console"
)

// furnishedCluster has something on each page, and the user ann, who may see everything and change nothing.
func furnishedCluster(t *testing.T) *node.Node {
	n := nodetest.Start(t, 1, func(n *node.Node) node.Console { return console.New(n) }, func(c *config.Node) {
		c.Registry.Addr = "127.0.0.1:0"
		c.Kafka = map[string]string{config.SuperUsers: "User:ANONYMOUS", config.AuthorizerMode: config.AuthorizerEnforce}
	})[0]
	ctx := t.Context()
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}

	cl := client(t, n)
	admin := kadm.NewClient(cl)
	write(t, cl, &kgo.Record{Topic: "orders", Value: []byte("hello")}, &kgo.Record{Topic: "dlq.orders"})
	commit(t, cl, "billing", "orders")
	must(admin.AlterShareGroupOffsets(ctx, "workers", kadm.Offsets{"orders": {0: {}}}))

	letters := kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: "workers",
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: config.DeadLetterTopic, Value: new("dlq.orders")}},
	}}}
	must(letters.RequestWith(ctx, cl))
	must(admin.AlterBrokerConfigs(ctx, []kadm.AlterConfig{{Name: config.PartitionBalance, Value: new("false")}}))
	must(admin.AlterClientQuotas(ctx, []kadm.AlterClientQuotaEntry{{
		Entity: kadm.ClientQuotaEntity{{Type: "client-id", Name: new("app")}},
		Ops:    []kadm.AlterClientQuotaOp{{Key: "producer_byte_rate", Value: 1e6}},
	}}))

	schema := registry.Request{Method: "POST", Path: "/subjects/orders-key/versions", Body: []byte(`{"schema":"\"int\""}`)}
	if status, answer, err := n.AskRegistry(ctx, auth.Connection{}, schema); status != http.StatusOK {
		t.Fatalf("%d %s %v", status, answer, err)
	}

	producer, err := kgo.NewClient(kgo.SeedBrokers(n.KafkaAddr()), kgo.TransactionalID("payments"), kgo.TransactionTimeout(10*bound))
	must(nil, err)
	t.Cleanup(producer.Close)
	must(nil, producer.BeginTransaction())
	write(t, producer, &kgo.Record{Topic: "orders"})

	ann := func() *kadm.ACLBuilder {
		return kadm.NewACLs().Allow("User:ann").ResourcePatternType(kadm.ACLPatternLiteral)
	}
	must(admin.CreateACLs(ctx, ann().Topics("*", "_schemas").Operations(kadm.OpRead, kadm.OpDescribeConfigs)))
	must(admin.CreateACLs(ctx, ann().Groups("*").Clusters().Operations(kadm.OpDescribe, kadm.OpDescribeConfigs)))
	must(admin.CreateACLs(ctx, ann().TransactionalIDs("*").Operations(kadm.OpDescribe)))
	must(admin.AlterUserSCRAMs(ctx, nil, []kadm.UpsertSCRAM{
		{User: "ann", Mechanism: kadm.ScramSha256, Iterations: 4096, Password: "correct horse"},
	}))
	return n
}

// controls walks all pages that links lead to. It returns them, and those of their links and forms that lead to a change.
func (p *tab) controls(t *testing.T, root string) (pages, changes []string) {
	t.Helper()
	routes := console.AuditDeclarations()
	leadsToChange := func(method string, to *url.URL) bool {
		_, posts := routes["POST "+to.Path]
		switch to.Path {
		case "/topic/schema": // It only decodes.
			return false
		case "/topics", "/moves": // These are lists too.
			return method == "post"
		case "/quota", "/policy/edit": // These only have a form.
			return true
		}
		return posts || to.Path == "/setting" && method == "get"
	}

	const targets = `[...document.querySelectorAll("a[href]:not([download]), main form")].map((e) =>
		e.href ? "link " + e.href : e.getAttribute("method") + " " + new URL(e.getAttribute("action") || "", location))`
	visited := map[string]bool{}
	for queue := []string{root + "/"}; len(queue) > 0; queue = queue[1:] {
		p.open(t, queue[0])
		if failure := p.eval(t, `document.querySelector(".error")?.innerText`); failure != nil {
			t.Errorf("a link leads to %s, which says: %s", queue[0], failure)
		}

		for _, target := range p.eval(t, targets).([]any) {
			method, address, _ := strings.Cut(target.(string), " ")
			to, err := url.Parse(address)
			p.must(t, err)

			kind := to.Path + " " + to.Query().Get("name") + to.Query().Get("of")
			switch {
			case leadsToChange(method, to):
				changes = append(changes, to.Path)
			case method == "link" && to.Path != "/topic/export" && to.Path != "/login" && !visited[kind]:
				visited[kind] = true
				pages = append(pages, to.Path)
				queue = append(queue, root+to.RequestURI())
			}
		}
	}
	return pages, slices.Compact(slices.Sorted(slices.Values(changes)))
}

func TestAReaderSeesNoButtonThatHeCanNotUse(t *testing.T) {
	if !wanted() {
		return
	}
	root := "http://" + furnishedCluster(t).AdminAddr()
	p := startBrowser(t).tab(t, 1440, false, false)

	// A super user's walk shows that there is something to hide.
	allPages, changes := p.controls(t, root)
	for _, want := range strings.Fields(`/access/mode /access/user /group/offsets /group/requeue /moves /node/drain /quota
		/record/produce /schema/delete /schema/new /setting/change /topic/write /topics /transaction/abort`) {
		if !slices.Contains(changes, want) {
			t.Errorf("a super user is not offered %s, only %v", want, changes)
		}
	}

	p.logIn(t, root, "ann")
	pages, changes := p.controls(t, root)
	if want := []string{"/account/password"}; !slices.Equal(changes, want) {
		t.Errorf("a reader is offered %v, want %v", changes, want)
	}
	for _, page := range allPages {
		if !slices.Contains(pages, page) {
			t.Errorf("no link leads a reader to %s", page)
		}
	}
}
