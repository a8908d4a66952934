package cli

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

// tokenVariable is the environment variable that gives --token-file its default.
const tokenVariable = "CHRONIK_TOKEN_FILE"

// tokenSource returns the token for one authentication. It is safe for concurrent use.
type tokenSource func(context.Context) (string, error)

// chooseCredentials decides between Kerberos, a password, a token file and the profile's login. A flag overrides the
// other kinds of credentials that variables or the profile have set.
func (o *options) chooseCredentials(cmd *cobra.Command) error {
	if err := o.chooseKerberos(cmd); err != nil || o.kerberos != nil {
		return err
	}

	f := cmd.Flags()
	password := o.user != "" || o.secret != ""
	passwordFlag := f.Changed("user") || f.Changed("password-file")
	if password && o.tokenFile != "" {
		if passwordFlag == f.Changed("token-file") {
			return fmt.Errorf("give either --user (%s) or --token-file (%s), not both", UserVariable, tokenVariable)
		}
		password = passwordFlag
	}
	if password {
		return nil
	}
	o.user = ""
	o.secret = ""
	switch {
	case o.token != nil: // The command has opened a session before.
	case o.tokenFile != "":
		file := &sso.File{Path: o.tokenFile}
		o.token = tokenSource(func(context.Context) (string, error) { return file.Token() }).watched(cmd)
	case profile.HasLogin(o.profile):
		registry, _ := f.GetString("registry")
		o.token = loginTokens(o.profile, o.brokers, registry).watched(cmd)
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

// encrypted reports whether connections use TLS.
func (o *options) encrypted() bool { return o.tls || o.certs != "" }

// tlsConfig returns nil if connections do not use TLS.
func (o *options) tlsConfig() (*tls.Config, error) {
	if !o.encrypted() {
		return nil, nil
	}
	if o.certs == "" {
		return &tls.Config{MinVersion: tls.VersionTLS12}, nil
	}
	secure, err := certs.Client(o.certs)
	if err != nil {
		return nil, fmt.Errorf("--certs-dir: %w", err)
	}
	return secure, nil
}

func isLoopback(host string) bool { return host == "localhost" || net.ParseIP(host).IsLoopback() }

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
	if host, _, _ := net.SplitHostPort(addr); !b.remote && !isLoopback(host) {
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
func (o *options) tokenRejected(ctx context.Context) error {
	token, err := o.token(ctx)
	if err != nil {
		return err
	}
	if err := checkExpiry(token); err != nil {
		return fmt.Errorf("authentication failed: %w", err)
	}
	return fmt.Errorf("authentication failed: %s rejects the token. The node's log has the reason, "+
		"such as a wrong issuer or audience, a missing claim, or missing signing keys", o.brokers)
}
