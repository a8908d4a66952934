package session

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"

	"github.com/chronik-go/chronik/internal/auth/certs"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/ui/profile"
	"github.com/chronik-go/chronik/internal/ui/sso"
)

// TokenVariable is the environment variable that gives --token-file its default.
const TokenVariable = "CHRONIK_TOKEN_FILE"

// tokenSource returns the token for one authentication. It is safe for concurrent use.
type tokenSource func(context.Context) (string, error)

// chooseCredentials decides between Kerberos, a password, a token file and the profile's login. A flag overrides the
// other kinds of credentials that variables or the profile have set.
func (o *Options) chooseCredentials(cmd *cobra.Command) error {
	if err := o.chooseKerberos(cmd); err != nil || o.Kerberos != nil {
		return err
	}

	f := cmd.Flags()
	password := o.User != "" || o.PasswordFile != ""
	passwordFlag := f.Changed("user") || f.Changed("password-file")
	if password && o.tokenFile != "" {
		if passwordFlag == f.Changed("token-file") {
			return fmt.Errorf("give either --user (%s) or --token-file (%s), not both", UserVariable, TokenVariable)
		}
		password = passwordFlag
	}
	if password {
		return nil
	}
	o.User = ""
	o.PasswordFile = ""
	switch {
	case o.Token != nil: // The command has opened a session before.
	case o.tokenFile != "":
		file := &sso.File{Path: o.tokenFile}
		o.Token = tokenSource(func(context.Context) (string, error) { return file.Token() }).watched(cmd)
	case profile.HasLogin(o.Profile):
		registry, _ := f.GetString("registry")
		o.Token = loginTokens(o.Profile, o.Brokers, registry).watched(cmd)
	}
	return nil
}

// loginTokens returns the tokens of a profile's login, as long as that login is for the given addresses.
func loginTokens(name, brokers, registry string) tokenSource {
	return func(ctx context.Context) (string, error) {
		l, err := sso.Fresh(ctx, name)
		if err != nil {
			return "", err
		}
		for _, to := range []struct{ flag, wanted, allowed string }{{"brokers", brokers, l.Cluster.Brokers}, {"registry", registry, l.Cluster.Registry}} {
			for _, addr := range config.SplitList(to.wanted) {
				if addr != "" && !slices.Contains(config.SplitList(to.allowed), addr) {
					return "", fmt.Errorf("the login of the profile %s is not for %s: if that is the same cluster, run chronik login --profile %[1]s --%[3]s %[4]s",
						name, addr, to.flag, to.wanted)
				}
			}
		}
		return l.Tokens.ID, nil
	}
}

// watched reports the failures of a token source to a running command, because the Kafka client would retry silently
// and forever. The end of a login aborts the command. Other failures may pass, and are printed once until then.
func (source tokenSource) watched(cmd *cobra.Command) tokenSource {
	var healthy atomic.Bool // The caller reports a failure of the first call.
	return func(ctx context.Context) (string, error) {
		token, err := source(ctx)
		problem := cmp.Or(err, checkExpiry(token))
		switch was := healthy.Swap(problem == nil); {
		case errors.Is(err, sso.ErrLoginEnded):
			abort(cmd.Context(), err)
		case was && problem != nil && ctx.Err() == nil:
			fmt.Fprintf(cmd.ErrOrStderr(), "waiting for a valid token (%v)\n", problem)
		}
		return token, err
	}
}

// checkExpiry returns an error if a token has expired by this machine's clock.
func checkExpiry(token string) error {
	if _, expires := sso.Validity(token); !expires.IsZero() && expires.Before(time.Now()) {
		return fmt.Errorf("the token expired at %s", expires.UTC().Format(time.RFC3339))
	}
	return nil
}

// Encrypted reports whether connections use TLS.
func (o *Options) Encrypted() bool { return o.TLS || o.CertsDir != "" }

// TLSConfig returns nil if connections do not use TLS.
func (o *Options) TLSConfig() (*tls.Config, error) {
	if !o.Encrypted() {
		return nil, nil
	}
	if o.CertsDir == "" {
		return &tls.Config{MinVersion: tls.VersionTLS12}, nil
	}
	secure, err := certs.Client(o.CertsDir)
	if err != nil {
		return nil, fmt.Errorf("--certs-dir: %w", err)
	}
	return secure, nil
}

// IsLoopback reports whether a host is this machine, to which credentials may go unencrypted.
func IsLoopback(host string) bool { return host == "localhost" || net.ParseIP(host).IsLoopback() }

// bearer is the SASL mechanism OAUTHBEARER. It gets a token for each authentication, so a command can outlive one.
type bearer struct {
	token tokenSource
	// remote says that the token may go to other machines.
	remote bool
}

// Name implements sasl.Mechanism.
func (bearer) Name() string { return "OAUTHBEARER" }

// Authenticate implements sasl.Mechanism.
func (b bearer) Authenticate(ctx context.Context, addr string) (sasl.Session, []byte, error) {
	if host, _, _ := net.SplitHostPort(addr); !b.remote && !IsLoopback(host) {
		return nil, nil, errors.New("the token would be sent unencrypted: give --certs-dir or --tls, or accept that with --allow-plain")
	}
	token, err := b.token(ctx)
	if err != nil {
		return nil, nil, tokenUnavailable{err}
	}
	return oauth.Auth{Token: token}.AsMechanism().Authenticate(ctx, addr)
}

// tokenUnavailable is the failure to get a token or a Kerberos ticket. If a single sign-on has ended, tokenSource.watched
// has aborted the command.
type tokenUnavailable struct{ error }

// Temporary makes the Kafka client retry, as it does while a broker is down.
func (tokenUnavailable) Temporary() bool { return true }

// Unwrap returns the failure.
func (e tokenUnavailable) Unwrap() error { return e.error }

// tokenRejected explains a failed authentication with a token. Brokers tell the client no reason.
func (o *Options) tokenRejected(ctx context.Context) error {
	token, err := o.Token(ctx)
	if err != nil {
		return err
	}
	if err := checkExpiry(token); err != nil {
		return fmt.Errorf("authentication failed: %w", err)
	}
	return fmt.Errorf("authentication failed: %s rejects the token. The node's log has the reason, "+
		"such as a wrong issuer or audience, a missing claim, or missing signing keys", o.Brokers)
}
