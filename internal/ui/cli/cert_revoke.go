package cli

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/chronik-go/chronik/internal/admin/change"
	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/auth/certs"
	"github.com/chronik-go/chronik/internal/base/printable"
	"github.com/chronik-go/chronik/internal/ui/session"
)

// revoker has the flags of chronik cert revoke.
type revoker struct {
	session.Options
	ca, issuedBefore string
	offline          bool
	consent          session.Consent
}

func certRevokeCommand() *cobra.Command {
	r := &revoker{}
	cmd := session.AddFlags(&cobra.Command{
		Use:   "revoke NAME",
		Short: "Revoke the certificates of a client or node on all nodes",
		Long: "Revoke all certificates issued so far to a client or node, and close their connections. NAME is the client's " +
			"name, its whole subject, or node-ID. Nodes that are down learn of it when they start. Certificates that are " +
			"issued later are valid. Only a super user may do this, and disconnecting a running node needs --execute.\n\n" +
			"If the CA directory is here, its file " + certs.RevokedFile + " gets a line too. With --offline, or if no cluster " +
			"is named, that is all: copy the file into the --certs-dir of every node.",
		Example: "  chronik cert revoke alice\n  chronik cert revoke CN=alice,OU=sales,O=Acme --issued-before 2027-01-31T12:00Z\n" +
			"  chronik cert revoke node-3 --execute",
		Args: cobra.ExactArgs(1),
		RunE: r.run,
	}, &r.Options)

	f := cmd.Flags()
	f.StringVar(&r.ca, "ca-dir", "./ca", caHelp)
	f.StringVar(&r.issuedBefore, "issued-before", "", "revoke only the certificates issued before this time, and keep newer ones")
	f.BoolVar(&r.offline, "offline", false, "only write the file "+certs.RevokedFile+", and do not connect to the cluster")
	r.consent.Flag(f)
	return cmd
}

func (r *revoker) run(cmd *cobra.Command, args []string) error {
	_, noCA := readAuthority(r.ca)
	if r.offline && noCA != nil {
		return noCA
	}
	if r.offline || noCA == nil && !r.NamesCluster(cmd) {
		return r.inFile(cmd, args[0])
	}

	revoke, err := change.ParseRevokeCertificates(args[0], r.issuedBefore, time.Now())
	if err != nil {
		return err
	}

	err = r.Run(func(ctx context.Context, s *session.Session, _ []string) error {
		plan, err := revoke.Plan(ctx, s.Cluster)
		if err != nil {
			return err
		}
		if noCA != nil {
			return s.Carry(ctx, plan, r.consent)
		}

		if certs.WasIssued(r.ca, revoke.Subject) {
			plan.Warnings = nil // They doubt the name, which the CA knows.
		}
		return carryWithFile(ctx, s, plan, r.consent, func(made certs.Revocation) error {
			return certs.RecordRevocations(r.ca, made)
		})
	})(cmd, args)
	if errors.Is(err, client.ErrNoRevocations) {
		return errors.Join(err, errors.New("until then, pass --offline and copy the file to every node"))
	}
	return err
}

// inFile revokes certificates only in the CA's file.
func (r *revoker) inFile(cmd *cobra.Command, name string) error {
	if strings.TrimSpace(name) == "" || name != printable.Line(name) {
		return fmt.Errorf("%q is not a name", name)
	}
	if r.consent.Given && !r.consent.Yes {
		return session.ErrNotExecuted
	}

	if err := r.writeLine(name); err != nil {
		return err
	}

	if !certs.WasIssued(r.ca, name) {
		fmt.Fprintf(cmd.ErrOrStderr(), "warning: %s lists no certificate for %s: check the spelling, "+
			"unless it was issued elsewhere, or by release 0.8.0 or earlier\n", filepath.Join(r.ca, certs.IssuedFile), name)
	}
	if !r.offline {
		fmt.Fprintln(cmd.ErrOrStderr(), "warning: no node knows of this yet, so the certificates still work: "+
			"name the cluster with --brokers to revoke on all nodes")
	}
	fmt.Fprintf(cmd.OutOrStdout(), "copy %s into the --certs-dir of every node\n", filepath.Join(r.ca, certs.RevokedFile))
	return nil
}

func (r *revoker) writeLine(name string) error {
	if r.issuedBefore == "" {
		return certs.Revoke(r.ca, name)
	}

	revoke, err := change.ParseRevokeCertificates(name, r.issuedBefore, time.Now())
	if err != nil {
		return err
	}
	return certs.RecordRevocations(r.ca, certs.Revocation(revoke))
}

// carryWithFile carries out the plan of a revocation, and then keeps the CA's file in step, because operators may copy it
// to the nodes.
func carryWithFile(ctx context.Context, s *session.Session, plan *change.Plan, consent session.Consent, update func(certs.Revocation) error) error {
	err := s.Carry(ctx, plan, consent)
	if executed := !plan.Executable(); err != nil || !executed {
		return err
	}

	if err := update(plan.Data.(certs.Revocation)); err != nil { // The CA's directory may be read-only.
		s.Warn(fmt.Sprint("the cluster has the change, but the CA's file lacks it: ", err))
	}
	return nil
}

func certUnrevokeCommand() *cobra.Command {
	o := &session.Options{}
	var ca string
	var consent session.Consent
	cmd := session.AddFlags(&cobra.Command{
		Use:   "unrevoke NAME",
		Short: "Undo the latest revocation of a client or node",
		Long: "Undo the latest revocation of a client or node. Its certificates are valid again, unless they have expired. " +
			"The command only shows its plan, unless you pass --execute.",
		Args: cobra.ExactArgs(1),
		RunE: o.Run(func(ctx context.Context, s *session.Session, args []string) error {
			undo, err := change.ParseUndoRevocation(args[0])
			if err != nil {
				return err
			}

			plan, err := undo.Plan(ctx, s.Cluster)
			if err != nil {
				return err
			}
			return carryWithFile(ctx, s, plan, consent, func(undone certs.Revocation) error { return certs.Unrevoke(ca, undone) })
		}),
	}, o)

	cmd.Flags().StringVar(&ca, "ca-dir", "./ca", caHelp)
	consent.Flag(cmd.Flags())
	return cmd
}

func certRevokedCommand() *cobra.Command {
	o := &session.Options{}
	return session.AddFlags(&cobra.Command{
		Use:   "revoked",
		Short: "List the cluster's revoked certificates",
		Args:  cobra.NoArgs,
		RunE: o.Run(func(ctx context.Context, s *session.Session, _ []string) error {
			all, err := s.Revocations(ctx)
			if err != nil {
				return err
			}

			var rows [][]string
			for _, r := range all.Cluster {
				rows = append(rows, []string{r.Subject, change.IssueTime(r)})
			}
			return s.Print(append(certs.RevocationList{}, all.Cluster...), func() { s.Table("SUBJECT ISSUED-BEFORE", rows) })
		}),
	}, o)
}
