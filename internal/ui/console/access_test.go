package console

import (
	"context"
	"errors"
	"fmt"
	"html"
	"math"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/auth/oidc"
	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/node/httpserver"
)

// Names of groups may end in *, which does not make their ACLs those of a prefix. A second click on
// the same button removes nothing.
func TestOnlyTheACLOfTheButtonIsRemoved(t *testing.T) {
	s := serve(t, func(c *config.Node) {
		c.Kafka = map[string]string{config.SuperUsers: "User:ANONYMOUS", config.AuthorizerMode: config.AuthorizerEnforce}
	})
	acl := func(name string, pattern auth.Pattern) auth.ACL {
		return auth.ACL{Resource: auth.Resource{Type: auth.Group, Name: name, Pattern: pattern}, Principal: "User:ann",
			Host: "*", Operation: auth.Read, Permission: auth.Deny}
	}
	s.must(s.CreateACLs(t.Context(), []auth.ACL{acl("jobs*", auth.Literal), acl("jobs", auth.Prefixed)}))
	link := regexp.MustCompile(`/access/remove\?[^"]*name=%22jobs[^"]*`).FindString(s.page("/access"))
	form := s.fields(s.page(html.UnescapeString(link)), "/access/remove")
	for _, want := range []int{http.StatusOK, http.StatusConflict} {
		if status, body := s.ask("POST", "/access/remove", form); status != want {
			t.Errorf("%v: %d instead of %d\n%s", form, status, want, body)
		}
		if left, err := s.ACLs(t.Context(), ""); err != nil || len(left) != 1 || left[0].Name != "jobs" {
			t.Errorf("%v is left, %v", left, err)
		}
	}
}

// idle is a node that is never asked.
type idle struct{ Node }

func (idle) ConsoleBrokers() string { return "1@(console):1" }

// Visitors who have left do not keep others out, however many addresses they had. Those who wait
// for answers keep their places.
func TestVisitorsWhoHaveLeftMakeRoom(t *testing.T) {
	var p clientPool
	p.start(idle{})
	defer p.close()
	from := func(i int) (*userClients, error) {
		return p.get(auth.Connection{Remote: &net.TCPAddr{IP: net.ParseIP(fmt.Sprintf("192.0.2.%d", i))}}, nil)
	}
	for i := range 2 * maxPooledUsers {
		who, err := from(i)
		if err != nil {
			t.Fatalf("visitor %d: %v", i, err)
		}
		if i < maxPooledUsers {
			p.put(who)
		}
	}
	if _, err := from(200); err == nil {
		t.Errorf("more than %d people are served at a time", maxPooledUsers)
	}
	if len(p.by) != maxPooledUsers {
		t.Errorf("%d people have connections", len(p.by))
	}
}

// lobby is a node at which people log in.
type lobby struct{ idle }

func (lobby) OIDCClient() *oidc.Client { return nil }
func (lobby) Clock() clock.Clock       { return clock.System{} }
func (lobby) ID() int32                { return 1 }
func (lobby) ClusterID() string        { return "c" }
func (lobby) Reaches(int32) error      { return nil }
func (lobby) Users() *auth.Users {
	return (*auth.Users)(nil).With([]byte("secret"), auth.UserChange{User: "ann", Mechanism: auth.SCRAM256,
		Credential: &auth.Credential{StoredKey: []byte("key")}})
}

// While many log in at once, a password may not be checked in time. That says nothing about the
// password.
func TestOnlyWrongPasswordsAreCalledWrong(t *testing.T) {
	c := New(lobby{})
	defer c.Close()
	for err, want := range map[error]struct {
		status int
		text   string
	}{
		auth.ErrCredentials:      {http.StatusUnauthorized, "or the password is wrong"},
		context.DeadlineExceeded: {http.StatusServiceUnavailable, "could not be checked now"},
		nil:                      {http.StatusSeeOther, ""},
	} {
		r := httptest.NewRequest(http.MethodPost, "/login", strings.NewReader("user=ann&password=x"))
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		w := httptest.NewRecorder()
		c.ServeConsole(w, r, &httpserver.Visitor{Secure: true, CheckPassword: func(context.Context, string, string) error { return err }})
		if w.Code != want.status || !strings.Contains(w.Body.String(), want.text) {
			t.Errorf("%v: %d\n%s", err, w.Code, w.Body)
		}
	}
}

// lagging is a node that has been cut off. It learns the present users while a request waits.
type lagging struct {
	lobby
	known, present *auth.Users
	err            error
}

func (n *lagging) Users() *auth.Users { return n.known }

func (n *lagging) RegistryAddr() string { return "" }

func (n *lagging) Unreachable() ([]int32, int) { return nil, 1 }

func (n *lagging) Answer(context.Context, int32, auth.Connection, []byte) ([]byte, error) {
	n.known = n.present
	return nil, n.err
}

// The requests of a page name the user only, and would count for a later user with that name.
func TestALoginIsCheckedAgainstRecentUsers(t *testing.T) {
	users := func(password string) *auth.Users {
		c, err := auth.NewCredential(auth.SCRAM256, password, auth.MinIterations)
		if err != nil {
			t.Fatal(err)
		}
		return (*auth.Users)(nil).With([]byte("secret"), auth.UserChange{User: "ann", Mechanism: auth.SCRAM256, Credential: c})
	}
	old := users("old")
	login := session{user: "ann", key: old.ClientKey("ann", "old"), ends: math.MaxInt64}
	for want, n := range map[int]*lagging{
		http.StatusNoContent:          {known: old, present: old},
		http.StatusUnauthorized:       {known: old, present: users("new")},
		http.StatusServiceUnavailable: {known: old, present: old, err: errors.New("no majority")},
	} {
		c := New(n)
		c.do("/change", audit.ReadOnly, func(*request) (string, error) { return "/", nil })
		r := httptest.NewRequest(http.MethodPost, "/change", nil)
		r.Header.Set("Accept", "application/json")
		r.AddCookie(&http.Cookie{Name: c.cookieName(), Value: login.cookie(old)})
		w := httptest.NewRecorder()
		c.ServeConsole(w, r, &httpserver.Visitor{Secure: true})
		c.Close()
		if w.Code != want {
			t.Errorf("%d instead of %d: %s", w.Code, want, w.Body)
		}
	}
}

// One person can't take all places for pages that follow topics, and a place that is left is free
// again.
func TestOnePersonLeavesPlacesToOthers(t *testing.T) {
	var s followLimiter
	var leave []func()
	take := func(user string) error {
		l, err := s.take(auth.Connection{User: user})
		if err == nil {
			leave = append(leave, l)
		}
		return err
	}
	for i := range maxFollowers {
		if err := take(fmt.Sprint(i / maxFollowing)); err != nil {
			t.Fatal(err)
		}
		if i >= maxFollowing && take("0") == nil {
			t.Fatalf("one person has more than %d places", maxFollowing)
		}
	}
	if err := take("another"); err == nil {
		t.Errorf("there are more than %d places", maxFollowers)
	}
	leave[0]()
	if err := take("another"); err != nil {
		t.Errorf("after one has left: %v", err)
	}
}

// A changed password for one mechanism ends the other one. A user that Kafka's tools have created
// has one mechanism only, and a new password must give it both.
func TestANewPasswordSetsBothMechanisms(t *testing.T) {
	s := serve(t)
	for _, m := range []auth.Mechanism{auth.SCRAM256, auth.SCRAM512} {
		req := kmsg.NewPtrAlterUserSCRAMCredentialsRequest()
		u := kmsg.NewAlterUserSCRAMCredentialsRequestUpsertion()
		u.Name, u.Mechanism, u.Iterations, u.Salt = m.String(), int8(m), auth.MinIterations, []byte("salt")
		u.SaltedPassword = make([]byte, map[auth.Mechanism]int{auth.SCRAM256: 32, auth.SCRAM512: 64}[m])
		req.Upsertions = append(req.Upsertions, u)
		resp, err := req.RequestWith(t.Context(), s.Client)
		if s.must(err); resp.Results[0].ErrorCode != 0 {
			t.Fatalf("%+v", resp)
		}
		s.must(s.SetPassword(t.Context(), u.Name, "another-one"))
	}
	users, err := s.Users(t.Context())
	if s.must(err); len(users) != 2 || len(users[0].Mechanisms) != 2 || len(users[1].Mechanisms) != 2 {
		t.Errorf("the users are %v", users)
	}
}

func TestAccessShowsSuperUsersAndMarksDenials(t *testing.T) {
	s := serve(t, enforced)
	s.configure(config.SuperUsers, "User:root")
	s.must(s.SetPassword(t.Context(), "root", "secret-root"))
	s.permit(auth.Allow, auth.Read, auth.Topic, "*", "*")
	s.permit(auth.Deny, auth.Read, auth.Topic, "salaries", "*")

	body := s.shows("/access", "<li>User:ANONYMOUS<li>User:root</ul>", `root <b class="mark">super user`)
	if n := strings.Count(body, `class="denial"`); n != 1 {
		t.Errorf("%d rows are marked as denials", n)
	}
}

func TestARefusedUserFormDoesNotShowItsPassword(t *testing.T) {
	s := serve(t)
	s.must(s.SetPassword(t.Context(), "ann", "secret-ann"))

	for user, password := range map[string]string{"ann": "hunter2-long", "bob": "hunter2", "": "hunter2-long"} {
		status, body := s.ask("POST", "/access/user", url.Values{"user": {user}, "password": {password}})
		if status == http.StatusOK || status >= http.StatusInternalServerError || strings.Contains(body, "hunter2") {
			t.Errorf("%q: %d\n%s", user, status, body)
		}
	}
}
