// Package console implements the web console, in which users inspect and manage their cluster and browse
// its records. A node serves it on its admin address.
//
// Pages are rendered on the server. Every page and form works without JavaScript; ui/console.js keeps an
// open page up to date. With the header "Accept: application/json" a page returns its data in the format
// of chronik … -o json.
//
// Pages get their data over the Kafka protocol, as the user who views them (client_pool.go), so the
// cluster's ACLs, quotas and logging apply. Only the graphs come from the nodes' metrics history, and only
// for names that the cluster has described to that user (graphs.go).
//
// A program is an API client that asks for JSON instead of HTML. A plan is the preview of a change on a confirmation
// page (confirm.go). To follow a topic is to stream its new records to the browser. A move is a partition reassignment,
// and a job is a record that a share group consumes.
package console

import (
	"bytes"
	"context"
	"crypto/sha256"
	"embed"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/printable"
	"github.com/chronik-go/chronik/internal/cluster/policy"
	"github.com/chronik-go/chronik/internal/node/history"
	"github.com/chronik-go/chronik/internal/node/httpserver"
	"github.com/chronik-go/chronik/internal/records"
	"github.com/chronik-go/chronik/internal/records/search"
	"github.com/chronik-go/chronik/internal/schema/registry"
)

// Node is the node that serves the pages.
type Node interface {
	SingleSignOn
	ID() int32
	ClusterID() string
	// ClusterName is the name that the operator has given the cluster. It may be empty.
	ClusterName() string
	// Clock is the node's trusted clock.
	Clock() clock.Clock
	// ConsoleBrokers is the address of this node in the form that the cluster's metadata have for
	// the console: ID@HOST:PORT.
	ConsoleBrokers() string
	// ConsoleAccess returns who may use the console: "everyone" or "users".
	ConsoleAccess() string
	// Users has the users of the cluster, nil if there are none or the node is not ready.
	Users() *auth.Users
	// ACLPolicy returns the ACLs in force, or nil while they are off.
	ACLPolicy() *auth.Policy
	// EndLogin revokes a console session on all nodes. ends is the time at which the session would have expired.
	EndLogin(ctx context.Context, id []byte, ends time.Time) error
	// Answer has a node handle a Kafka request, given without its size prefix, on behalf of the user in
	// as.
	Answer(ctx context.Context, node int32, as auth.Connection, request []byte) ([]byte, error)
	// AskRegistry handles a schema registry API request on behalf of the user in as.
	AskRegistry(ctx context.Context, as auth.Connection, req registry.Request) (status int, body []byte, err error)
	// RegistryAddr is the listen address of the node's schema registry, or empty if it has none.
	RegistryAddr() string
	// Reaches returns an error if a node can't answer now.
	Reaches(node int32) error
	// Unreachable returns the nodes that this node can't reach, and the size of the cluster. It needs no quorum.
	Unreachable() (nodes []int32, of int)
	// ClientAddr is the address at which Kafka's clients reach this node.
	ClientAddr() string
	// History returns the cluster's metrics for the last hour, and the nodes whose data is incomplete.
	History(ctx context.Context, q history.Query) (_ history.Answer, lacking []int32)
}

// Console implements httpserver.Console.
type Console struct {
	node      Node
	mux       httpserver.Mux
	pool      clientPool
	guard     *http.CrossOriginProtection
	searches  chan struct{} // a semaphore for searches
	exports   chan struct{} // a semaphore for exports
	requeues  chan struct{} // a semaphore that allows one dead-letter requeue at a time
	followers followLimiter
	version   string // a hash of the embedded ui files, for their URLs
	templates templates
	given     records.Cache // of the schemas in URLs
	refreshes refreshes
	pages     map[string]templated // by path
	sent      submissions
}

//go:embed ui
var ui embed.FS

// requestTime bounds how long the cluster may take to answer for a page.
const requestTime = 15 * time.Second

// maxForm limits the size of a submitted form in bytes, and so roughly the size of a record that a page produces.
const maxForm = 1 << 20

// New returns the console of a node. Close must be called.
func New(n Node) *Console {
	c := &Console{node: n, guard: http.NewCrossOriginProtection(), searches: make(chan struct{}, 4)}
	c.exports, c.templates.node = make(chan struct{}, maxExports), n
	c.requeues = make(chan struct{}, 1)
	c.pool.start(n)
	c.version = versionOf(ui)
	c.routes()
	return c
}

// Close ends all requests that the pages have made.
func (c *Console) Close() { c.pool.close() }

func versionOf(files fs.FS) string {
	sum := sha256.New()
	_ = fs.WalkDir(files, ".", func(path string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() {
			b, _ := fs.ReadFile(files, path)
			sum.Write(b)
		}
		return err
	})
	return base64.RawURLEncoding.EncodeToString(sum.Sum(nil)[:6])
}

// contentSecurityPolicy lets pages load nothing but this server's own files, and run no script that a record or a
// name may contain.
const contentSecurityPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
	"form-action 'self'; base-uri 'none'; frame-ancestors 'none'; " +
	"require-trusted-types-for 'script'; trusted-types console"

// ServeConsole implements httpserver.Console.
func (c *Console) ServeConsole(w http.ResponseWriter, r *http.Request, v *httpserver.Visitor) {
	h := w.Header()
	h.Set("Content-Security-Policy", contentSecurityPolicy)
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Referrer-Policy", "same-origin")
	h.Set("Cross-Origin-Opener-Policy", "same-origin")
	h.Set("Cross-Origin-Resource-Policy", "same-origin")
	h.Set("Cache-Control", "no-store")
	if err := c.guard.Check(r); err != nil {
		http.Error(w, "cross-origin request rejected: "+err.Error(), http.StatusForbidden)
		return
	}
	r.Body = http.MaxBytesReader(w, r.Body, maxForm)
	c.mux.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), visitorKey{}, v)))
}

type visitorKey struct{}

func visitorOf(r *http.Request) *httpserver.Visitor {
	return r.Context().Value(visitorKey{}).(*httpserver.Visitor)
}

// request is one request for a page, from a user with access to the console.
type request struct {
	*http.Request
	ctx     context.Context
	console *Console
	visitor *httpserver.Visitor
	user    string        // the logged-in user; empty if the connection identifies the user or no login is needed
	account *auth.Account // of that user's password
	sso     *ssoSession   // nil unless the visitor's token comes from a single sign-on session
	zone    *time.Location
	who     *userClients // the user's pooled clients, which Cluster uses
	*client.Cluster
	notes []string
}

// view is the content of a page. API clients receive only Data.
type view struct {
	Title string
	// Data is passed to the template, or sent to API clients as JSON.
	Data any
	// Nav is the highlighted menu entry.
	Nav string
	// Live pages are fetched again while they are visible.
	Live bool
	// Search, if not nil, is the search that produced Data. API clients get its warnings in a header.
	Search *search.Search
	// Retry is the form that has failed, or nil.
	Retry *retry
}

// page answers a GET request. Errors are shown on a page.
type page func(r *request) (view, error)

// action answers a POST request: it makes a change, and returns the page to go to.
type action func(r *request) (to string, err error)

// show serves a page with the template of that name. A page must change nothing.
func (c *Console) show(path, name string, p page) {
	if c.pages == nil {
		c.pages = map[string]templated{}
	}
	c.pages[strings.TrimSuffix(path, "{$}")] = templated{p, name}
	c.showFor("GET "+path, name, p)
}

// templated is a page with the name of its template.
type templated struct {
	page     page
	template string
}

// showFor is show for a pattern with any method.
func (c *Console) showFor(pattern, name string, p page) {
	c.mux.HandleFunc(pattern, audit.ReadOnly, func(w http.ResponseWriter, hr *http.Request) {
		c.with(w, hr, func(r *request) {
			began := time.Now()
			v, err := p(r)
			w.Header().Set("X-Refresh", strconv.Itoa(refresh(time.Since(began))))
			if err != nil {
				c.failForm(w, r, err)
				return
			}
			if preview, ok := v.Data.(plan); ok && preview.Blocked != "" {
				v.Retry = c.retry(r)
			}
			c.render(w, r, http.StatusOK, name, v)
		})
	})
}

// refresh returns an open page's refresh interval in seconds, chosen so that rendering uses at most 1% of
// a CPU.
func refresh(took time.Duration) int { return int(min(max((100*took).Seconds(), 3), 60)) }

// do serves a form that changes something. logs has the audit events of the requests that f makes for the user.
func (c *Console) do(path string, logs audit.Declaration, f action) {
	c.mux.HandleFunc("POST "+path, logs, func(w http.ResponseWriter, hr *http.Request) {
		c.with(w, hr, func(r *request) {
			var to string
			err := parseForm(hr)
			if err == nil {
				to, err = c.sent.once(r, f)
			}
			switch {
			case err != nil:
				c.failForm(w, r, err)
			case wantsJSON(hr):
				w.WriteHeader(http.StatusNoContent)
			default:
				redirect(w, hr, to)
			}
		})
	})
}

func wantsJSON(r *http.Request) bool {
	return strings.Contains(r.Header.Get("Accept"), "application/json")
}

// with identifies the visitor, and calls f with this user's connection to the cluster, or asks
// for a login.
func (c *Console) with(w http.ResponseWriter, hr *http.Request, f func(*request)) {
	v := visitorOf(hr)
	user := c.loggedIn(hr)
	sso, err := c.resumeSSO(w, hr)
	if err != nil {
		c.ssoFailed(w, hr, returnPath(hr), err)
		return
	}
	if user == "" && v.Name() == "" && !v.Open {
		c.askLogin(w, hr, v)
		return
	}
	ctx, cancel := context.WithTimeout(hr.Context(), requestTime)
	defer cancel()
	r := &request{Request: hr, ctx: ctx, console: c, visitor: v, user: user, sso: sso, zone: zoneOf(hr)}
	if c.node.Reaches(c.node.ID()) != nil {
		c.failForm(w, r, errStarting)
		return
	}
	entered := v.Entered
	if sso != nil {
		entered = nil // finishSSO has logged the login.
	}
	if user != "" {
		entered = nil // the form's password is logged when it is checked
		err := c.awaitUsers(r)
		s, valid := c.session(hr)
		if !valid {
			c.askLogin(w, hr, v)
			return
		}
		r.account = s.account
		if err != nil {
			c.failForm(w, r, failure{http.StatusServiceUnavailable, err})
			return
		}
	}
	p, err := c.pool.get(r.as(), entered)
	if err != nil {
		c.failForm(w, r, err)
		return
	}
	defer c.pool.put(p)
	r.who = p
	r.Cluster = &client.Cluster{Client: p.client, Admin: p.admin, Timeout: requestTime, Clock: c.node.Clock(), Zone: r.zone, Note: func(text string) {
		if text != "" {
			r.notes = append(r.notes, text)
		}
	}}
	r.Schemas = r.schemaAPI()
	f(r)
}

// zoneOf returns the browser's time zone, as reported by the pages' script.
func zoneOf(r *http.Request) *time.Location {
	if c, err := r.Cookie("chronik_zone"); err == nil {
		if name, err := url.QueryUnescape(c.Value); err == nil && name != "Local" {
			if z, err := time.LoadLocation(name); err == nil {
				return z
			}
		}
	}
	return time.UTC
}

// frame has the values that the layout needs beside the page.
type frame struct {
	view
	Version, Host, User, Cluster string
	ClusterName                  string // empty before the login
	Path                         string // of the page, without parameters
	Login                        bool   // the user has logged in and may log out
	Invite                       bool   // the user may log in
	Notes                        []string
	Menu                         []entry
	May                          permissions
	// PolicyOf returns a topic's policy, or nil. It is nil before the login.
	PolicyOf func(topic string) *policy.Policy
	query    url.Values
}

type entry struct {
	Name, Path string
	Here       bool
}

func (c *Console) render(w http.ResponseWriter, r *request, status int, name string, v view) {
	if wantsJSON(r.Request) {
		w.Header().Set("Content-Type", "application/json")
		setSearchWarnings(w.Header(), v.Search)
		w.WriteHeader(status)
		e := json.NewEncoder(printable.NewWriter(w))
		e.SetIndent("", "  ")
		_ = e.Encode(v.Data)
		return
	}
	c.write(w, r.Request, status, name, r.zone, c.frameOf(r, v))
}

func (c *Console) frameOf(r *request, v view) frame {
	f := frame{view: v, Version: c.version, Host: r.Host, Path: r.URL.Path, User: r.user, Cluster: c.node.ClusterID(),
		Login: r.user != "" || r.sso != nil, Invite: c.offersLogin(r.visitor), Notes: r.notes,
		query: r.URL.Query()}
	if f.User == "" {
		f.User = r.visitor.Name()
	}
	if r.Cluster != nil {
		f.ClusterName = c.node.ClusterName()
		f.May = r.permissions()
		f.PolicyOf = r.topicPolicy
		for _, m := range menu {
			if !f.May.Open(m.Path) {
				continue
			}
			m.Here = m.Name == v.Nav
			f.Menu = append(f.Menu, m)
		}
	}
	return f
}

// write sends a page, or says that it has not changed since the browser got it.
func (c *Console) write(w http.ResponseWriter, r *http.Request, status int, name string, zone *time.Location, f frame) {
	var b bytes.Buffer
	if err := c.templates.in(zone)[name].ExecuteTemplate(&b, "layout", f); err != nil {
		http.Error(w, "failed to render the page: "+err.Error(), http.StatusInternalServerError)
		return
	}
	h := w.Header()
	h.Set("Content-Type", "text/html; charset=utf-8")
	sum := sha256.Sum256(b.Bytes())
	tag := `"` + base64.RawURLEncoding.EncodeToString(sum[:12]) + `"`
	h.Set("ETag", tag)
	if status == http.StatusOK && r.Header.Get("If-None-Match") == tag {
		w.WriteHeader(http.StatusNotModified)
		return
	}
	send(w, r, status, relative(stamped(b.Bytes()), rootOf(r)))
}

// parseForm rejects a truncated form, which could make a different change than the user intended.
func parseForm(r *http.Request) error {
	err := r.ParseForm()
	if _, cut := errors.AsType[*http.MaxBytesError](err); cut {
		return failure{http.StatusRequestEntityTooLarge, fmt.Errorf("the form exceeds the console's limit of %s: use the command line", client.Size(maxForm))}
	}
	return err
}
