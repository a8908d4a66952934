package change

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/certs"
	"github.com/chronik-go/chronik/internal/base/printable"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/storage/notation"
)

// RevokeCertificates revokes the certificates of a subject on all nodes. Its plan has a certs.Revocation as its Data.
type RevokeCertificates struct {
	Subject string
	// IssuedBefore is zero for all certificates that were issued so far.
	IssuedBefore time.Time
}

// ParseRevokeCertificates parses a name or a subject, and a time that may be empty. now has the user's time zone.
func ParseRevokeCertificates(name, issuedBefore string, now time.Time) (RevokeCertificates, error) {
	subject, err := parseSubject(name)
	if err != nil || issuedBefore == "" {
		return RevokeCertificates{Subject: subject}, err
	}

	before, _, ok := notation.ParseTime(issuedBefore, now)
	if !ok || before.Unix() <= 0 {
		return RevokeCertificates{}, fmt.Errorf("%q is not a time such as 2027-01-31T12:00:00Z", issuedBefore)
	}
	return RevokeCertificates{Subject: subject, IssuedBefore: before}, nil
}

func parseSubject(name string) (string, error) {
	if name != printable.Line(name) {
		return "", fmt.Errorf("%q is not a name", name)
	}
	return certs.ParseSubject(name)
}

// IssueTime formats the time of a revocation.
func IssueTime(r certs.Revocation) string { return r.IssuedBefore.UTC().Format(time.RFC3339) }

var errOwnCertificate = errors.New("you have authenticated with such a certificate, and would lock yourself out: " +
	"connect with a new one, and revoke the older ones with --issued-before")

// Plan implements Change.
func (r RevokeCertificates) Plan(ctx context.Context, c *client.Cluster) (*Plan, error) {
	effect, err := c.ChangeRevocation(ctx, adminapi.RevocationCommand{Revocation: certs.Revocation(r)}, true)
	if err != nil {
		return nil, err
	}
	caller, err := c.WhoAmI(ctx)
	if err != nil {
		return nil, err
	}

	revocation := effect.Revocation
	p := &Plan{Basis: effect.Nodes, Command: []string{"cert", "revoke", r.Subject}}
	p.Data = revocation
	p.say("All nodes will reject the certificates of %s that were issued before %s.", r.Subject, IssueTime(revocation))
	if !r.IssuedBefore.IsZero() {
		p.Command = append(p.Command, "--issued-before", IssueTime(revocation))
	}

	if caller.Method == "certificate" && caller.Principal == auth.User(effect.User) {
		if r.IssuedBefore.IsZero() {
			return nil, errOwnCertificate
		}
		p.Losses = append(p.Losses, "you would lose your own access, unless your certificate was issued later")
	}

	if len(effect.Nodes) > 0 {
		const loss = "%s would be disconnected from the cluster, and partitions that need a replica there would become unavailable"
		p.Losses = append(p.Losses, fmt.Sprintf(loss, client.NodesNamed(effect.Nodes)))
	} else if r.IssuedBefore.IsZero() {
		p.doubt(r.subjectDoubt(ctx, c, effect.User))
	}

	p.execute = func(ctx context.Context) (Report, error) {
		_, err := c.ChangeRevocation(ctx, adminapi.RevocationCommand{Revocation: revocation}, false, effect.Nodes...)
		if err != nil {
			return Report{}, err
		}

		done := Report{Data: revocation}
		done.say("the certificates of %s that were issued before %s are revoked on all nodes", r.Subject, IssueTime(revocation))
		return done, nil
	}
	return p, nil
}

// subjectDoubt returns a warning unless a node knows a client of user, which is the subject's user name.
func (r RevokeCertificates) subjectDoubt(ctx context.Context, c *client.Cluster, user string) string {
	const advice = ": check that this is the certificate's whole subject"
	unused := "no client has recently connected as " + r.Subject
	if user == "" {
		return unused + advice
	}

	ctx, cancel := measuring(ctx, c)
	defer cancel()
	switch list, err := c.Clients(ctx, adminapi.ClientQuery{User: user, Limit: 1}); {
	case err != nil:
		return fmt.Sprintf("it is unknown whether a client has connected as %s (%v)", r.Subject, err) + advice
	case len(list.Clients) > 0:
		return ""
	case len(list.SilentNodes) > 0:
		return fmt.Sprintf("%s, except perhaps to %s, which did not respond", unused, client.NodesNamed(list.SilentNodes)) + advice
	}
	return unused + advice
}

// UndoRevocation removes the latest revocation of a subject. Its plan has a certs.Revocation as its Data.
type UndoRevocation struct{ Subject string }

// ParseUndoRevocation parses a name or a subject.
func ParseUndoRevocation(name string) (UndoRevocation, error) {
	subject, err := parseSubject(name)
	return UndoRevocation{Subject: subject}, err
}

// Plan implements Change.
func (u UndoRevocation) Plan(ctx context.Context, c *client.Cluster) (*Plan, error) {
	all, err := c.Revocations(ctx)
	if err != nil {
		return nil, err
	}
	latest, found := all.Cluster.Latest(u.Subject)
	if !found {
		return nil, fmt.Errorf("the cluster has not revoked certificates of %s: chronik cert revoked lists the subjects", u.Subject)
	}

	command := adminapi.RevocationCommand{Revocation: latest, Undo: true}
	if _, err := c.ChangeRevocation(ctx, command, true); err != nil {
		return nil, err
	}

	p := &Plan{Basis: latest, Command: []string{"cert", "unrevoke", u.Subject}}
	p.Data = latest
	p.say("The revocation of %s from %s will be undone.", u.Subject, IssueTime(latest))
	p.Losses = []string{"whoever has the key of such a certificate could connect again"}
	if earlier, found := all.Cluster.Without(latest).Latest(u.Subject); found {
		p.doubt(fmt.Sprintf("another revocation still covers the certificates issued before %s", IssueTime(earlier)))
	}
	if _, found := all.File.Latest(u.Subject); found {
		p.doubt(fmt.Sprintf("a node's file %s lists the subject too: remove its line there", certs.RevokedFile))
	}

	p.execute = func(ctx context.Context) (Report, error) {
		_, err := c.ChangeRevocation(ctx, command, false)
		if err != nil {
			return Report{}, err
		}

		done := Report{Data: latest}
		done.say("the revocation of %s from %s was undone", u.Subject, IssueTime(latest))
		return done, nil
	}
	return p, nil
}
