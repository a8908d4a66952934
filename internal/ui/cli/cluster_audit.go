package cli

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/chronik-go/chronik/internal/admin/diagnose"
	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/ui/session"
)

var errOpen = errors.New("the audit found security problems or expiring certificates, or is incomplete")

func clusterAudit(o *session.Options) *cobra.Command {
	return &cobra.Command{Use: "audit", Short: "Audit the cluster's security settings", Args: cobra.NoArgs,
		Long: "Report unauthenticated ports, unencrypted listeners, unenforced ACLs, ACLs that match nobody, well-known passwords, expiring " +
			"certificates and super users, each with a suggested action. Run it as a super user. The exit code is 0 if " +
			"no problem is found.",
		RunE: o.Run(func(ctx context.Context, s *session.Session, _ []string) error {
			r, err := diagnose.RunAudit(ctx, s.Cluster)
			if err == nil {
				err = auditPasswords(ctx, s, r)
			}
			if err != nil {
				return err
			}
			r.Certificates(s.Dialer.Certificates(), time.Now())
			if err := s.Print(r, func() { printFindings(s, r.Findings) }); err != nil {
				return err
			}
			if !r.Secure() {
				return errOpen
			}
			return nil
		})}
}

// knownPasswords appear in manuals, such as ours and Kafka's, or are the first guesses of an attacker.
var knownPasswords = []string{"a long password", "admin-secret", "password", "changeme", "secret", "admin"}

// auditPasswords tries the well-known passwords for the super users, if this command has authenticated
// with SASL itself.
func auditPasswords(ctx context.Context, s *session.Session, a *diagnose.Audit) error {
	if s.User == "" && s.Token == nil && s.Kerberos == nil {
		return nil
	}
	users, err := s.Users(ctx)
	if err != nil {
		return err
	}
	for _, u := range users {
		if !slices.Contains(a.SuperUsers, auth.User(u.User)) {
			continue
		}
		for _, password := range append([]string{u.User}, knownPasswords...) {
			if opens(ctx, s, u.User, password) {
				a.Bad("chronik user create "+u.User+" --execute", "the super user %s has a well-known password", u.User)
				break
			}
		}
	}
	return ctx.Err()
}

// opens reports whether SCRAM authentication succeeds with the given user and password.
func opens(ctx context.Context, s *session.Session, user, password string) bool {
	cl, err := kgo.NewClient(kgo.Dialer(s.Dialer.Dial), kgo.SeedBrokers(config.SplitList(s.Brokers)...),
		kgo.ClientID(adminapi.CommandLineClient), kgo.RequestRetries(0),
		kgo.SASL(scram.Auth{User: user, Pass: password}.AsSha512Mechanism(), scram.Auth{User: user, Pass: password}.AsSha256Mechanism()))
	if err != nil {
		return false
	}
	defer cl.Close()
	return cl.Ping(ctx) == nil
}
