package bystanders

import (
	"context"
	"errors"
	"time"
	"uuid"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/chronik-go/chronik/internal/auth/tokens/tokenstest"
	"github.com/chronik-go/chronik/test/support/harness"
)

// authenticate opens a connection, authenticates with a mechanism, and closes the connection.
func (r *rig) authenticate(ctx context.Context, id string, over link, mechanism sasl.Mechanism) error {
	over.sasl = mechanism
	client, err := r.newClient(ctx, id, over, kgo.RequestTimeoutOverhead(time.Minute))
	if err != nil {
		return err
	}
	defer client.Close()

	return client.Ping(ctx)
}

// outdatedPasswords are the instances of an application that has missed the rotation of its password, and retries.
func outdatedPasswords(n int) func(*rig) {
	return func(r *rig) {
		rotated := harness.User("rotated", password)
		rotated.Iterations = 16384 // The most that Kafka allows.
		harness.Check(r.t, harness.CreateUsers(r.context(), r.admin, rotated))
		outdated := plain.Auth{User: rotated.User, Pass: "the-previous-password"}.AsMechanism()

		r.crowd.add(n, func(m *member) error {
			return m.loop(func() error {
				err := r.authenticate(m.ctx, m.name(), m.link(0), outdated)
				if errors.Is(err, kerr.SaslAuthenticationFailed) {
					return nil
				}
				return errors.Join(errors.New("the password was not rejected"), err)
			})
		})
	}
}

// plainScript is a bystander that authenticates with PLAIN for each round.
func plainScript(r *rig) round {
	mechanism := plain.Auth{User: user, Pass: password}.AsMechanism()
	return func(ctx context.Context) error { return r.authenticate(ctx, "bystander", link{}, mechanism) }
}

// largeTokens are devices on slow links that reconnect together. Their tokens list 800 groups, which takes 42 kB.
// So a hundred of them fill the memory for large authentication requests.
func largeTokens(n, rate int) func(*rig) {
	return func(r *rig) {
		var groups []string
		for range 800 {
			groups = append(groups, uuid.New().String())
		}
		claims := tokenstest.Claims("device", time.Now(), time.Hour)
		claims["groups"] = groups
		mechanism := oauth.Auth{Token: r.provider.Token(claims)}.AsMechanism()

		r.crowd.add(n, func(m *member) error {
			return m.loop(func() error { return r.authenticate(m.ctx, m.name(), m.link(rate), mechanism) })
		})
	}
}
