package console

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

// Below a proxy's prefix, a person logs in, follows a topic and logs out, and no page leads away.
func TestBelowAPrefix(t *testing.T) {
	if !wanted() {
		return
	}
	p := newSite(t)
	write(t, p.client, &kgo.Record{Topic: "orders", Value: []byte("hello")})
	commit(t, p.client, "orders", "orders")
	secure(t, p.client)
	to, err := url.Parse(p.addr)
	p.must(t, err)
	proxy := httptest.NewServer(http.StripPrefix("/tools/chronik", &httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(to) }}))
	defer proxy.Close()
	defer proxy.CloseClientConnections()
	root := proxy.URL + "/tools/chronik"
	submit := func(script, then string) {
		t.Helper()
		p.eval(t, script)
		p.until(t, fmt.Sprintf(`location.href === %q && document.readyState === "complete" && document.querySelector(".who").innerText.includes(%q)`, root+"/", then))
	}
	p.open(t, root+"/login")
	submit(`((f) => { f.user.value = "ann"; f.password.value = "correct horse"; f.submit() })(document.forms[0])`, "Log out")
	p.open(t, root+"/topic?name=orders")
	p.until(t, `!document.querySelector("[data-follow]").hidden`)
	p.eval(t, `document.querySelector("[data-follow]").click()`)
	write(t, p.client, &kgo.Record{Topic: "orders", Value: []byte("followed")})
	p.until(t, `document.querySelector("#records").innerText.includes("followed")`)
	stays := fmt.Sprintf(`[...document.querySelectorAll("[href], [src], [action]")].every((e) => (e.href || e.src || e.action).startsWith(%q))`, root+"/")
	p.until(t, stays)
	for _, path := range []string{"/", "/topics", "/group/offsets?name=orders&to=end", "/no/such/page"} {
		p.open(t, root+path)
		p.until(t, stays)
	}
	submit(`document.querySelector("form.who").submit()`, "Log in")
	quiet(t, p.tab)
}
