package console

import (
	"cmp"
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/node/httpserver"
)

// A login session is a cookie that holds the user name, an expiry time, and a key derived from the
// password. The cookie is encrypted with the cluster's secret, so every node accepts it. Nodes store only
// the key's hash, so a cookie can't be forged from a backup. Changing the password or deleting the user
// ends the session. Logouts are recorded in the cluster.

// loginTime is how long a login lasts.
const loginTime = 12 * time.Hour

// session is a login of a user.
type session struct {
	user string
	key  []byte // see auth.Users.ClientKey
	// account stands for the password that has this key. It is not in the cookie.
	account *auth.Account
	// number is random, so that no two logins are the same.
	number, ends uint64 // ends is in seconds since 1970
}

// cookieName returns the name of the session cookie. It includes a hash of the cluster id, because browsers send
// cookies to all ports of a host.
func (c *Console) cookieName() string {
	sum := sha256.Sum256([]byte(c.node.ClusterID()))
	return "chronik_" + base64.RawURLEncoding.EncodeToString(sum[:6])
}

func (s session) head() []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, s.ends), s.number)
}

// seal returns the cipher that encrypts and authenticates session cookies.
func seal(users *auth.Users) cipher.AEAD {
	key := hmac.New(sha256.New, users.Secret)
	key.Write([]byte("console login"))
	block, _ := aes.NewCipher(key.Sum(nil))        // the key has 32 bytes
	aead, _ := cipher.NewGCMWithRandomNonce(block) // the cipher is AES
	return aead
}

// cookie returns the value of the cookie.
func (s session) cookie(users *auth.Users) string {
	plain := slices.Concat(s.head(), []byte{byte(len(s.key))}, s.key, []byte(s.user))
	return base64.RawURLEncoding.EncodeToString(seal(users).Seal(nil, nil, plain, nil))
}

// ended returns the form in which the cluster records this session's logout.
func (s session) ended() auth.EndedLogin {
	return auth.EndedLogin{ID: string(s.head()[8:]), Ends: int64(s.ends)}
}

// session returns the login of a request, false if there is none or it has ended.
func (c *Console) session(r *http.Request) (s session, ok bool) {
	cookie, err := r.Cookie(c.cookieName())
	if err != nil {
		return s, false
	}
	users := c.node.Users()
	b, err := base64.RawURLEncoding.DecodeString(cookie.Value)
	if err != nil || users == nil {
		return s, false
	}
	const keyAt = 17 // behind the head and the key's length
	if b, err = seal(users).Open(nil, nil, b, nil); err != nil || len(b) < keyAt || len(b) < keyAt+int(b[keyAt-1]) {
		return s, false
	}
	userAt := keyAt + int(b[keyAt-1])
	s = session{ends: binary.BigEndian.Uint64(b), number: binary.BigEndian.Uint64(b[8:]), key: b[keyAt:userAt], user: string(b[userAt:])}
	s.account = users.ProvenBy(s.user, s.key)
	if s.account == nil {
		return s, false
	}
	return s, uint64(clock.Likely(c.node.Clock()).Unix()) < s.ends && !users.LoginEnded(s.ended())
}

// loggedIn returns the user that makes a request, empty without a valid login.
func (c *Console) loggedIn(r *http.Request) string {
	if s, ok := c.session(r); ok && !visitorOf(r).NoPasswords {
		return s.user
	}
	return ""
}

// awaitUsers waits until the node's copy of the users is recent enough to validate the session of r. A node serves no
// request of a user before then, so awaitUsers sends the cheapest request, ApiVersions.
func (c *Console) awaitUsers(r *request) error {
	frame := kmsg.NewRequestFormatter().AppendRequest(nil, kmsg.NewPtrApiVersionsRequest(), 0)
	_, err := c.node.Answer(r.ctx, c.node.ID(), r.as(), frame[4:]) // without the size
	return err
}

// login is the content of the login page.
type login struct {
	To, User, Error string
	// Closed is the reason for which no password login is possible here, with a suggested action. It is empty if logins are
	// possible. Open is the command or flag for that action.
	Closed, Open string
	// SSO is the URL that begins a single sign-on, if that is possible. SSOError says why one has failed, or is not possible.
	SSO, SSOError string
}

// offersLogin reports whether a visitor could log in.
func (c *Console) offersLogin(v *httpserver.Visitor) bool {
	return v.Secure && !v.NoPasswords && c.node.Users().Len() > 0 || c.ssoAvailable(v) == nil
}

// askLogin answers a visitor that has to log in first.
func (c *Console) askLogin(w http.ResponseWriter, r *http.Request, v *httpserver.Visitor) {
	c.loginPage(w, r, v, http.StatusUnauthorized, login{To: returnPath(r)})
}

// returnPath returns the page to show after the login that has interrupted a request.
func returnPath(r *http.Request) string {
	if r.Method != http.MethodGet {
		return "/"
	}
	return r.URL.RequestURI()
}

func (c *Console) loginPage(w http.ResponseWriter, r *http.Request, v *httpserver.Visitor, status int, l login) {
	host := (&url.URL{Host: r.Host}).Hostname()
	switch {
	case c.node.Reaches(c.node.ID()) != nil:
		l.Closed = "The node is still starting. Try again in a moment."
	case !v.Secure && c.node.Users().Len() == 0:
		l.Closed = "The console requires a login, which needs a user (chronik user create) and certificates (--certs-dir). For development, " +
			"--console-access everyone admits every client that reaches this address. Start a container with these options, which publish " +
			"the port to your machine only:"
		l.Open = "-e CHRONIK_CONSOLE_ACCESS=everyone -p 127.0.0.1:9644:9644"
	case !v.Secure:
		l.Closed = "This page is not encrypted, so it does not accept passwords. For development, --console-access everyone admits every " +
			"client that reaches this address. Otherwise give the server certificates (--certs-dir), or open a tunnel to it:"
		l.Open = "ssh -L 9644:localhost:9644 " + host
	case v.NoPasswords:
		l.Closed = "No Kafka listener of this node accepts a password alone from you, so neither does the console. To " +
			"allow passwords and certificates, start the server with:"
		l.Open = "--console-access users"
	case c.node.Users().Len() == 0:
		l.Closed = "This cluster has no users to log in as. Create one, or start the server with --console-access " +
			"everyone to admit every client that reaches this address:"
		l.Open = "chronik user create ann"
	}
	if wantsJSON(r) {
		http.Error(w, cmp.Or(l.SSOError, "log in first, or use a client certificate"), status)
		return
	}
	c.offerSSO(&l, v)
	c.write(w, r, status, "login", time.UTC, frame{view: view{Title: "Log in", Data: l}, Version: c.version, Host: r.Host, Cluster: c.node.ClusterID()})
}

// logIn handles the login form. It checks the password and sets the session cookie.
func (c *Console) logIn(w http.ResponseWriter, r *http.Request) {
	v := visitorOf(r)
	l := login{To: localPath(r.FormValue("to")), User: r.FormValue("user")}
	if !v.Secure || v.NoPasswords {
		c.loginPage(w, r, v, http.StatusForbidden, l)
		return
	}
	if err := v.CheckPassword(r.Context(), l.User, r.FormValue("password")); err != nil {
		status := http.StatusUnauthorized
		if l.Error = "There is no such user, or the password is wrong."; !errors.Is(err, auth.ErrCredentials) {
			status, l.Error = http.StatusServiceUnavailable, "The password could not be checked now. Try again in a moment."
		}
		c.loginPage(w, r, v, status, l)
		return
	}
	users := c.node.Users()
	s := session{user: l.User, key: users.ClientKey(l.User, r.FormValue("password")), number: rand.Uint64(),
		ends: uint64(clock.Likely(c.node.Clock()).Add(loginTime).Unix())}
	// Without a Path, the cookie applies to the console's root, and not to other applications behind the same proxy.
	http.SetCookie(w, &http.Cookie{Name: c.cookieName(), Value: s.cookie(users), MaxAge: int(loginTime / time.Second),
		HttpOnly: true, Secure: v.Encrypted, SameSite: http.SameSiteLaxMode})
	c.removeSSO(w, r)
	redirect(w, r, l.To)
}

func (c *Console) removePasswordCookie(w http.ResponseWriter, v *httpserver.Visitor) {
	http.SetCookie(w, &http.Cookie{Name: c.cookieName(), MaxAge: -1, HttpOnly: true, Secure: v.Encrypted, SameSite: http.SameSiteLaxMode})
}

// logOut ends the login on all nodes, so that a copy of the cookie is worth nothing.
func (c *Console) logOut(w http.ResponseWriter, r *http.Request) {
	v := visitorOf(r)
	c.removePasswordCookie(w, v)
	sso := c.removeSSO(w, r)
	ctx, cancel := context.WithTimeout(r.Context(), requestTime)
	defer cancel()
	end := func(l auth.EndedLogin) error { return c.node.EndLogin(ctx, []byte(l.ID), time.Unix(l.Ends, 0)) }
	var err error
	switch s, ok := c.session(r); {
	case ok:
		err = end(s.ended())
	case sso != nil:
		err = end(sso.ended())
	default:
		err = c.node.Reaches(c.node.ID()) // A node that is starting can't read any session.
	}
	if err != nil {
		until := "you change the password"
		if sso != nil {
			until = "the identity provider ends your login"
		}
		c.loginPage(w, r, v, http.StatusOK, login{To: "/", Error: fmt.Sprintf("This browser is logged out. A copy "+
			"of its cookie would work for up to 12 hours, or until %s, because the cluster could not be told: %v", until, err)})
		return
	}
	redirect(w, r, "/")
}

// localPath returns a path of this console, so that no link leads elsewhere after the login.
func localPath(to string) string {
	u, err := url.Parse(to)
	if err != nil || u.Host != "" || u.Scheme != "" || !strings.HasPrefix(to, "/") || strings.HasPrefix(to, "//") || strings.Contains(to, `\`) {
		return "/"
	}
	return to
}
