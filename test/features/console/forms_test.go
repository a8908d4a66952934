package console

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// formTo returns JavaScript for the page's form with an action.
func formTo(action string) string {
	return fmt.Sprintf(`[...document.querySelectorAll("main form")].find((f) =>
		f.hasAttribute("action") && new URL(f.action).pathname === %q)`, action)
}

// fill types values into a form, and opens its menu. A checkbox is checked for "1".
func (p *tab) fill(t *testing.T, action string, values map[string]string) {
	t.Helper()
	p.until(t, `document.readyState === "complete" && !!`+formTo(action))
	p.eval(t, formTo(action)+`.closest("details")?.setAttribute("open", "")`)
	for name, value := range values {
		p.eval(t, fmt.Sprintf(`((e, v) => e.type === "checkbox" ? e.checked = v === "1" : e.value = v)(%s.elements[%q], %q)`,
			formTo(action), name, value))
	}
}

// send fills in a form, submits it, and waits for the next page.
func (p *tab) send(t *testing.T, action string, values map[string]string) {
	t.Helper()
	p.fill(t, action, values)
	p.eval(t, `document.body.dataset.left = "", `+formTo(action)+`.querySelector("button").click()`)
	p.until(t, `document.readyState === "complete" && !("left" in document.body.dataset)`)
}

// keeps checks that the page shows an error, and a form with the values.
func (p *tab) keeps(t *testing.T, action string, values map[string]string) {
	t.Helper()
	p.until(t, `!!document.querySelector(".error, .block") && `+formTo(action)+`?.checkVisibility()`)
	for name, want := range values {
		got := p.eval(t, fmt.Sprintf(`((e) => e.type === "checkbox" && !e.checked ? "" : e.value)(%s.elements[%q])`,
			formTo(action), name))
		if got != want {
			t.Errorf("%s: the field %s has %q, want %q", action, name, got, want)
		}
	}
}

func TestAFailedFormKeepsWhatWasTyped(t *testing.T) {
	if !wanted() {
		return
	}
	s := newSite(t)
	write(t, s.client, &kgo.Record{Topic: "orders", Value: []byte("hello")})
	commit(t, s.client, "billing", "orders")

	type values = map[string]string
	for _, script := range []bool{true, false} {
		p := s.browser.tab(t, 1440, false, script)
		for _, c := range []struct {
			page, action string
			wrong, right values
		}{
			{"/topics", "/topics",
				values{"name": fmt.Sprint("new-", script), "partitions": "many", "compact": "1"}, values{"partitions": "2"}},
			{"/topic?name=orders", "/topic/write",
				values{"key": `"<b>`, "value": "\n</textarea>\nü", "headers": "none", "partition": "0", "encode": ""},
				values{"headers": "a=b"}},
			{"/topic/partitions?name=orders", "/topic/grow", values{"partitions": "1"}, values{"partitions": "5"}},
			{"/group?name=billing", "/group/offsets", values{"to": "never", "topic": "orders"}, values{"to": "end"}},
			{"/group/delete-offsets?name=billing&topic=orders", "/group/delete-offsets", values{"typed": "order"}, nil},
			{"/record/produce?name=orders&partition=0&offset=0", "/record/produce",
				values{"to": "nowhere", "value": "edited"}, values{"to": "orders"}},
		} {
			p.open(t, s.addr+c.page)
			p.send(t, c.action, c.wrong)
			p.keeps(t, c.action, c.wrong)
			p.look(t, "failed"+url.PathEscape(c.action))

			p.send(t, c.action, nil) // The form on the error page can fail again.
			p.keeps(t, c.action, c.wrong)

			if c.right != nil {
				p.send(t, c.action, c.right)
				p.until(t, `!document.querySelector(".error")`)
			}
		}
		quiet(t, p)
	}
}

func TestARecordIsKeptWhenItsPageIsGone(t *testing.T) {
	if !wanted() {
		return
	}
	p := newSite(t)
	write(t, p.client, &kgo.Record{Topic: "orders"})
	p.open(t, p.addr+"/topic?name=orders")
	if _, err := kadm.NewClient(p.client).DeleteTopic(t.Context(), "orders"); err != nil {
		t.Fatal(err)
	}

	typed := map[string]string{"key": "ann", "value": "a long\ntext"}
	p.send(t, "/topic/write", typed)
	p.keeps(t, "/topic/write", typed)
}

// gate is a proxy for the console. Its hook handles each request, and may pass it on.
func gate(t *testing.T, addr string, hook func(w http.ResponseWriter, r *http.Request, pass http.Handler)) string {
	t.Helper()
	target, err := url.Parse(addr)
	if err != nil {
		t.Fatal(err)
	}

	pass := &httputil.ReverseProxy{
		Rewrite:      func(r *httputil.ProxyRequest) { r.SetURL(target) },
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, _ error) { w.WriteHeader(http.StatusBadGateway) },
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { hook(w, r, pass) }))
	t.Cleanup(func() {
		server.CloseClientConnections()
		server.Close()
	})
	return server.URL
}

func TestADoubleClickActsOnce(t *testing.T) {
	if !wanted() {
		return
	}
	s := newSite(t)
	write(t, s.client, &kgo.Record{Topic: "orders", Value: []byte("hello")})

	// The answer to each first click is held back, until the second click makes the browser abandon it.
	var posts atomic.Int32
	addr := gate(t, s.addr, func(w http.ResponseWriter, r *http.Request, pass http.Handler) {
		if r.Method != http.MethodPost || posts.Load()%2 == 1 {
			pass.ServeHTTP(w, r)
			return
		}
		pass.ServeHTTP(httptest.NewRecorder(), r)
		posts.Add(1)
		<-r.Context().Done()
	})

	records := int64(1)
	for _, script := range []bool{true, false} {
		p := s.browser.tab(t, 1440, false, script)
		for _, c := range []struct {
			page, action string
			values       map[string]string
			writes       int64
		}{
			{"/topic?name=orders", "/topic/write", map[string]string{"value": "twice"}, 1},
			{"/topic?name=orders", "/topic/write", map[string]string{"value": "twice"}, 1}, // on purpose, from a new page
			{"/record/produce?name=orders&partition=0&offset=0", "/record/produce", nil, 1},
			{"/topics", "/topics", map[string]string{"name": fmt.Sprint("new-", script)}, 0},
		} {
			posts.Store(0)
			p.open(t, addr+c.page)
			p.fill(t, c.action, c.values)
			at := p.eval(t, `document.body.dataset.left = "", ((b) => (b.scrollIntoView(), b.getBoundingClientRect()))(`+
				formTo(c.action)+`.querySelector("button")).toJSON()`).(obj)
			click := func() {
				for _, kind := range []string{"mousePressed", "mouseReleased"} {
					event := obj{"type": kind, "x": at["x"].(float64) + 8, "y": at["y"].(float64) + 8, "button": "left", "clickCount": 1}
					p.must(t, p.call(p.session, "Input.dispatchMouseEvent", event, nil))
				}
			}

			poll.Until(t, bound, "the first click", func() bool {
				if posts.Load() == 0 {
					click() // The browser drops clicks on a page that it has not painted yet.
				}
				return posts.Load() > 0
			})
			click()
			p.until(t, `document.readyState === "complete" && !("left" in document.body.dataset) && !document.querySelector(".error")`)

			records += c.writes
			ends, err := kadm.NewClient(s.client).ListEndOffsets(t.Context(), "orders")
			if err != nil || ends["orders"][0].Offset != records {
				t.Fatalf("after %s the topic has %v, want %d records: %v", c.action, ends, records, err)
			}
		}
	}
}
