package console

import (
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	uiclient "github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/test/support/harness"
)

// logIn logs in as a user whose password is "correct horse".
func (p *tab) logIn(t *testing.T, root, user string) {
	t.Helper()
	p.open(t, root+"/login")
	p.send(t, "/login", map[string]string{"user": user, "password": "correct horse"})
	p.until(t, `document.body.innerText.includes("Log out")`)
}

func adminOf(cl *kgo.Client) *uiclient.Cluster {
	return &uiclient.Cluster{Client: cl, Admin: kadm.NewClient(cl), Timeout: bound, Note: func(string) {}}
}

func TestFollowSaysWhenTheNodeIsDown(t *testing.T) {
	if !wanted() {
		return
	}
	c := harness.StartForTest(t, 5*bound, harness.BuildForTest(t), 1)
	cl, err := kgo.NewClient(kgo.SeedBrokers(c.Brokers()...), kgo.AllowAutoTopicCreation())
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	write(t, cl, &kgo.Record{Topic: "orders", Value: []byte("hello")})

	const label = `document.querySelector("[data-follow]").textContent`
	const following = label + ` === "Following" && document.querySelector("#stale").hidden`
	const lost = label + ` === "Connecting…" && document.body.innerText.includes("New records are not shown")`
	p := startBrowser(t).tab(t, 1440, false, true)
	p.open(t, "http://"+c.Nodes[0].Admin+"/topic?name=orders")
	p.press(t, "Follow")
	p.until(t, following)

	p.must(t, c.Nodes[0].Signal(syscall.SIGSTOP)) // The connection stays open.
	p.until(t, lost)
	p.must(t, c.Nodes[0].Signal(syscall.SIGCONT))
	write(t, cl, &kgo.Record{Topic: "orders", Value: []byte("meanwhile")})
	p.until(t, following+` && document.body.innerText.includes("meanwhile")`)

	p.must(t, c.Nodes[0].Signal(syscall.SIGKILL))
	p.until(t, lost)
	quiet(t, p)
}

func TestALivePageSaysWhenItIsStale(t *testing.T) {
	if !wanted() {
		return
	}
	p := newSite(t)

	// The page seems to be costly, so its next refresh is late.
	var costly atomic.Bool
	costly.Store(true)
	addr := gate(t, p.addr, func(w http.ResponseWriter, r *http.Request, pass http.Handler) {
		if r.Header.Get("Sec-Fetch-Dest") != "empty" || !costly.Swap(false) {
			pass.ServeHTTP(w, r)
			return
		}
		pass.ServeHTTP(httptest.NewRecorder(), r)
		w.Header().Set("X-Refresh", "12")
		w.WriteHeader(http.StatusNotModified)
	})

	p.open(t, addr+"/nodes")
	p.until(t, `document.querySelector("#stale").innerText.includes("slow to refresh. This is as of")`)
	p.until(t, `document.querySelector("#stale").hidden`)
	quiet(t, p.tab)
}

func TestTheOverviewNamesTwoLostNodes(t *testing.T) {
	if !wanted() {
		return
	}
	all := nodes(t, 3)
	root := "http://" + all[0].AdminAddr()
	cl := client(t, all[0])
	write(t, cl, &kgo.Record{Topic: "orders"})
	if err := adminOf(cl).SetPassword(t.Context(), "ann", "correct horse"); err != nil {
		t.Fatal(err)
	}

	visitor := startBrowser(t).tab(t, 1440, false, true)
	visitor.open(t, root)
	ann := startBrowser(t).tab(t, 1440, false, true)
	ann.logIn(t, root, "ann")
	for _, n := range all[1:] {
		ann.must(t, n.Kill())
	}

	const advised = `["nodes 2,3", "with its data", "chronik recover"].every((s) => document.body.innerText.includes(s))`
	for _, p := range []*tab{visitor, ann} {
		p.until(t, advised) // on the page that was open
		p.open(t, root)
		p.until(t, advised)
	}
	ann.look(t, "lost-nodes")
}

func TestALagLeavesOutDeletedRecords(t *testing.T) {
	if !wanted() {
		return
	}
	p := newSite(t)
	for range 5 {
		write(t, p.client, &kgo.Record{Topic: "orders"})
	}
	commit(t, p.client, "billing", "orders")
	_, err := kadm.NewClient(p.client).DeleteRecords(t.Context(), kadm.Offsets{"orders": {0: {At: 3}}})
	p.must(t, err)

	for _, page := range []string{"/", "/groups", "/group?name=billing", "/topic/groups?name=orders"} {
		p.open(t, p.addr+page)
		p.until(t, `document.querySelector("[data-l=behind]")?.textContent === "2"`)
	}
}
