package tokens

import (
	"cmp"
	"context"
	"crypto/rsa"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/url"
	"os"
	"sync/atomic"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/json"

	"github.com/chronik-go/chronik/internal/auth/oidc"
)

// Config configures a Verifier. It has been validated by package config.
type Config struct {
	// URL has the provider's keys: file:///path or https://host/path. If it is empty, the discovery document of Issuer names it.
	URL string
	// Issuer must match a token's issuer, and one of Audience must be among the token's audiences.
	Issuer   string
	Audience []string
	// Clients are the single sign-on clients. Their ID tokens are accepted too, while AdmitLogins returns nil.
	// AdmitLogins may be nil if there are no Clients.
	Clients     []string
	AdmitLogins func() error
	// LoginsNeedACLs sets auth.Token.NeedsACLs for those ID tokens.
	LoginsNeedACLs bool
	// UserClaim is the name of the claim that has the user's name.
	UserClaim string
	// GroupsClaim is the name or path of the claim that has the user's groups. If it is empty, tokens have none.
	GroupsClaim string
	// AgreedClaim, which may be nil, returns the cluster's groups claim. It replaces GroupsClaim unless either is empty.
	AgreedClaim func() string
	// VerifiedEmail refuses a token with email_verified=false if UserClaim is email.
	VerifiedEmail bool
	// Skew is how far the clocks of the node and the provider may differ.
	Skew time.Duration
	// Refresh is the time between two loadings of the keys. After a failure it is Backoff, and
	// grows up to MaxBackoff.
	Refresh, Backoff, MaxBackoff time.Duration
	// Roots are the CAs that are trusted for URL. Nil stands for those of the machine.
	Roots  *x509.CertPool
	Logger *slog.Logger
}

const (
	// maxDocument bounds the document with the keys, in bytes, and maxKeys the keys that are taken
	// from it.
	maxDocument = 1 << 20
	maxKeys     = 64
	// minRSA is the shortest RSA key that is accepted, in bits.
	minRSA = 2048
	// unknownPause is the minimum time between two reloads caused by tokens with unknown keys. Unauthenticated clients
	// can send such tokens too.
	unknownPause = 10 * time.Second
	// fileInterval is the longest time between two readings of a file.
	fileInterval = time.Minute
)

// Verifier checks tokens. It is safe for concurrent use.
type Verifier struct {
	cfg    Config
	path   string       // of the file with the keys; empty if they come over HTTPS
	client *http.Client // nil for a file
	keys   atomic.Pointer[keySet]
	pause  time.Duration
	// abandoned tells Run to repeat a loading whose caller has left.
	abandoned chan struct{}

	// loading is a lock: it holds an element while the keys are being loaded, and guards the fields below.
	loading chan struct{}
	tried   time.Time // when the keys were last loaded, or could not be
	failure error     // the error of the last attempt, or nil
	logged  string    // the text of the last failure that was logged
}

// Open returns a verifier. A key file is read at once, and must contain keys. Keys at an HTTPS URL are loaded by Run,
// so that a node can start while the identity provider is down.
func Open(cfg Config) (*Verifier, error) {
	at, err := url.Parse(cfg.URL)
	if err != nil {
		return nil, err
	}
	v := &Verifier{cfg: cfg, pause: unknownPause, abandoned: make(chan struct{}, 1), loading: make(chan struct{}, 1)}
	v.keys.Store(&keySet{})
	if at.Scheme == "file" {
		v.path = at.Path
		v.cfg.Refresh = min(cfg.Refresh, fileInterval)
		return v, v.reload(context.Background(), 0)
	}
	v.client = oidc.HTTPClient(cfg.Roots)
	return v, nil
}

// Run reloads the keys periodically, until ctx ends.
func (v *Verifier) Run(ctx context.Context) {
	wait, backoff := time.Duration(0), v.cfg.Backoff
	if v.path != "" {
		wait = v.cfg.Refresh
	}
	for ctx.Err() == nil {
		timer := time.NewTimer(wait)
		select {
		case <-ctx.Done():
			timer.Stop()
			return
		case <-v.abandoned:
			timer.Stop()
		case <-timer.C:
		}
		if err := v.reload(ctx, 0); err != nil {
			wait, backoff = backoff, min(2*backoff, max(v.cfg.MaxBackoff, v.cfg.Backoff))
		} else {
			wait, backoff = v.cfg.Refresh, v.cfg.Backoff
		}
	}
}

// reload loads the keys, unless that was done or tried less than pause ago. Concurrent callers wait
// for the same keys. If there is an error, the keys that the node has remain in use.
func (v *Verifier) reload(ctx context.Context, pause time.Duration) error {
	select {
	case v.loading <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	defer func() { <-v.loading }()
	if !v.tried.IsZero() && time.Since(v.tried) < pause {
		return v.failure
	}
	keys, err := v.load(ctx)
	if err != nil {
		err = fmt.Errorf("%s: %w", v.source(), err)
	} else {
		v.keys.Store(keys)
	}
	v.tried, v.failure = time.Now(), err
	switch {
	case ctx.Err() != nil:
		select {
		case v.abandoned <- struct{}{}:
		default:
		}
	case err != nil && err.Error() != v.logged:
		v.logged = err.Error()
		v.cfg.Logger.Warn("the OAuth signing keys (JWKS) can't be loaded; keeping the current keys and retrying", "keys", len(v.keys.Load().all), "error", err)
	case err == nil && v.logged != "":
		v.logged = ""
		v.cfg.Logger.Info("the OAuth signing keys (JWKS) are loaded again", "keys", len(keys.all))
	}
	return err
}

// HasKeys says whether signing keys are loaded. Without them, every token is refused.
func (v *Verifier) HasKeys() bool { return len(v.keys.Load().all) > 0 }

// source names the origin of the keys, for errors.
func (v *Verifier) source() string { return cmp.Or(v.cfg.URL, v.cfg.Issuer) }

func (v *Verifier) load(ctx context.Context) (*keySet, error) {
	from, err := v.open(ctx)
	if err != nil {
		return nil, err
	}
	defer from.Close()
	text, err := io.ReadAll(io.LimitReader(from, maxDocument+1))
	if err != nil {
		return nil, err
	}
	if len(text) > maxDocument {
		return nil, fmt.Errorf("it has more than %d bytes", maxDocument)
	}
	return parseKeys(text)
}

func (v *Verifier) open(ctx context.Context) (io.ReadCloser, error) {
	if v.path != "" {
		return os.Open(v.path)
	}
	at := v.cfg.URL
	if at == "" {
		provider, err := oidc.Discover(ctx, v.client, v.cfg.Issuer)
		if err != nil {
			return nil, err
		}
		at = provider.KeysURL
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, at, nil)
	if err != nil {
		return nil, err
	}
	req.Header.Set("Accept", "application/jwk-set+json, application/json")
	res, err := v.client.Do(req)
	if err != nil {
		var outer *url.Error // This wrapper only repeats the URL.
		if errors.As(err, &outer) {
			err = outer.Err
		}
		return nil, err
	}
	if res.StatusCode != http.StatusOK {
		res.Body.Close()
		if to := res.Header.Get("Location"); to != "" {
			return nil, fmt.Errorf("the response is %s, to %.200q: redirections are not followed", res.Status, to)
		}
		return nil, fmt.Errorf("the response is %s", res.Status)
	}
	return res.Body, nil
}

// keySet has the keys of the provider, which never change.
type keySet struct {
	all []*jose.JSONWebKey
	// accepted ends with the set, so a withdrawn key takes its tokens along.
	accepted cache
}

// find returns the keys that can have made a signature. A provider may leave out the id if it has
// one key.
func (s *keySet) find(id string, alg jose.SignatureAlgorithm) (out []*jose.JSONWebKey) {
	for _, k := range s.all {
		if (id == "" || k.KeyID == id) && fits(k, alg) {
			out = append(out, k)
		}
	}
	return out
}

// parseKey reads a key. It leaves out the key's certificate, which is not needed to check
// signatures: some providers publish certificates that Go refuses.
func parseKey(raw []byte) (*jose.JSONWebKey, error) {
	var fields map[string]*json.RawMessage
	if err := json.Unmarshal(raw, &fields); err != nil {
		return nil, err
	}
	for _, name := range []string{"x5c", "x5t", "x5t#S256", "x5u"} {
		delete(fields, name)
	}
	raw, err := json.Marshal(fields)
	if err != nil {
		return nil, err
	}
	k := new(jose.JSONWebKey)
	return k, k.UnmarshalJSON(raw)
}

// parseKeys reads a set of keys (RFC 7517, section 5). It ignores the keys that can't be used with an accepted
// signature algorithm.
func parseKeys(text []byte) (*keySet, error) {
	var document struct {
		Keys []json.RawMessage `json:"keys"`
	}
	if err := json.Unmarshal(text, &document); err != nil {
		return nil, fmt.Errorf("it is not a JSON Web Key Set (JWKS): %w", err)
	}
	set := &keySet{}
	for _, raw := range document.Keys {
		k, err := parseKey(raw)
		if err != nil || !k.Valid() || !k.IsPublic() || k.Use != "" && k.Use != "sig" {
			continue
		}
		if key, ok := k.Key.(*rsa.PublicKey); ok && key.N.BitLen() < minRSA {
			continue
		}
		if set.all = append(set.all, k); len(set.all) > maxKeys {
			return nil, fmt.Errorf("it has more than %d keys", maxKeys)
		}
	}
	if len(set.all) == 0 {
		return nil, fmt.Errorf("none of its %d keys is a public key for the signatures %s", len(document.Keys), names(algorithms))
	}
	return set, nil
}
