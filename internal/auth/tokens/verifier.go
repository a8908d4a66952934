package tokens

import (
	"context"
	"crypto/x509"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/oidc"
	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/config"
)

// Config configures a Verifier. It has been validated by package config.
type Config struct {
	// Issuer is the main issuer, whose users and groups have no prefix. It is empty if there are only Services.
	Issuer string
	// URL has its keys: file:///path or https://host/path. If it is empty, the discovery document of Issuer names it.
	URL string
	// Roots are the CAs that are trusted for URL. Nil stands for those of the machine.
	Roots *x509.CertPool
	// Audience has the audiences of its tokens for services.
	Audience []string
	// ShownAudience, if it is not empty, is the placeholder that errors show in place of Audience.
	ShownAudience string
	// Clients are the single sign-on clients. People's tokens for them are accepted while AdmitLogins returns nil.
	// AdmitLogins may be nil if there are no Clients.
	Clients     []string
	AdmitLogins func() error
	// LoginsNeedACLs sets auth.Token.NeedsACLs for those tokens.
	LoginsNeedACLs bool

	// UserClaim is the claim with the user's name. With SubjectFallback, a service that lacks it is named by sub.
	UserClaim       string
	SubjectFallback bool
	// IsSuper, which may be nil, reports whether a user is a super user. The fallback never names one, because whoever
	// registers a client may choose its sub.
	IsSuper func(auth.Principal) bool
	// VerifiedEmail refuses a token with email_verified=false if UserClaim is email.
	VerifiedEmail bool
	// GroupsClaim is the name or path of the claim that has the user's groups. If it is empty, tokens have none.
	GroupsClaim string
	// GroupRules, which may be nil, returns the cluster's rules. It returns the same pointer until they change.
	GroupRules func() *GroupRules

	// Services are the further issuers. The fields below apply to all issuers.
	Services []config.ServiceIssuer
	// Skew is how far the clocks of the node and a provider may differ.
	Skew time.Duration
	// Refresh is the time between two loadings of the keys. After a failure it is Backoff, and grows up to MaxBackoff.
	Refresh, Backoff, MaxBackoff time.Duration
	Logger                       *slog.Logger
}

// Verifier checks tokens. It is safe for concurrent use.
type Verifier struct {
	cfg     Config
	issuers []*issuer // The main issuer comes first.
	// warned maps each holder to the *GroupRules under which warnOfMissingClaim has last logged it.
	warned sync.Map
}

// issuer is a trusted source of tokens.
type issuer struct {
	config.ServiceIssuer
	keys *keySource
}

func (i *issuer) isMain() bool { return i.Prefix == "" }

// Open returns a verifier. A key file is read at once, and must contain keys. Keys at an HTTPS URL are loaded by Run,
// so that a node can start while an identity provider is down.
func Open(cfg Config) (*Verifier, error) {
	v := &Verifier{cfg: cfg}
	waiting := new(waitBudget)
	trust := func(settings config.ServiceIssuer, roots *x509.CertPool) error {
		keys, err := openKeys(&v.cfg, settings, roots, waiting)
		v.issuers = append(v.issuers, &issuer{ServiceIssuer: settings, keys: keys})
		return err
	}

	if cfg.Issuer != "" {
		main := config.ServiceIssuer{Issuer: cfg.Issuer, KeysURL: cfg.URL, Audience: cfg.Audience, UserClaim: cfg.UserClaim}
		if err := trust(main, cfg.Roots); err != nil {
			return nil, fmt.Errorf("%s: %w", config.OAuthKeys, err)
		}
	}

	for _, service := range cfg.Services {
		roots, err := oidc.Roots(service.CAFile)
		if err == nil {
			err = trust(service, roots)
		}
		if err != nil {
			return nil, fmt.Errorf("--oidc-service-issuer %s: %w", service.Issuer, err)
		}
	}
	return v, nil
}

// KeepKeys makes the verifier store fetched keys in a directory, and takes over those that are there. Stored keys count
// until maxAge after their last refresh. It must be called before Run and Check.
func (v *Verifier) KeepKeys(fsys vfs.FS, dir string, maxAge time.Duration) {
	for _, i := range v.issuers {
		i.keys.restore(newKeyFile(fsys, dir, i.ServiceIssuer, maxAge))
	}
}

// Run refreshes the keys until ctx ends, both periodically and when Check needs it.
func (v *Verifier) Run(ctx context.Context) {
	var running sync.WaitGroup
	for _, i := range v.issuers {
		running.Go(func() { i.keys.run(ctx) })
	}
	running.Wait()
}

// KeyStatus has the number of an issuer's keys that are in use, and says whether their last refresh has failed.
type KeyStatus struct {
	Issuer  string
	Keys    int
	Failing bool
	// Stored says that KeepKeys has a copy of them.
	Stored bool
}

// Keys returns the status of each issuer.
func (v *Verifier) Keys() []KeyStatus {
	var all []KeyStatus
	for _, i := range v.issuers {
		state := i.keys.state.Load()
		all = append(all, KeyStatus{Issuer: i.Issuer, Keys: len(state.keys.all), Failing: state.failure != nil, Stored: i.keys.stored.Load()})
	}
	return all
}
