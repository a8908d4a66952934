package cli

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/chronik-go/chronik/internal/auth/certs"
	"github.com/chronik-go/chronik/internal/config"
)

const (
	day            = 24 * time.Hour
	authorityValid = 3650 * day
	issuedValid    = 365 * day
	caKey          = "ca.key"
	caHelp         = "the directory of the authority, which chronik cert ca has made; keep " + caKey + " in it away from the servers"
)

// certCommand makes the certificates of a cluster.
func certCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "cert", Short: "Make the certificates that nodes and clients know each other by"}
	cmd.AddCommand(certAuthorityCommand(), certNodeCommand(), certClientCommand(), certRevokeCommand())
	return cmd
}

func certAuthorityCommand() *cobra.Command {
	var dir, name string
	var valid time.Duration
	var replace, forget bool
	cmd := &cobra.Command{
		Use:   "ca",
		Short: "Make the authority that issues the certificates of a cluster, or replace it",
		Long: "Makes the authority that issues the certificates of a cluster: " + certs.CAFile + ", which every node and client trusts, and " + caKey + ", which is secret.\n\n" +
			"To replace it without an outage: --replace makes a new authority, and " + certs.CAFile + " has both then. Copy that file to all nodes and clients. " +
			"Issue new certificates. When all nodes and clients use them, --forget removes the old authority from " + certs.CAFile + "; copy it again.",
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			switch {
			case replace && forget:
				return errors.New("--replace and --forget are two steps, with new certificates for all nodes and clients between them")
			case replace:
				return replaceAuthority(dir, name, valid)
			case forget:
				return forgetAuthority(dir)
			}
			p, err := certs.NewAuthority(name, valid)
			if err != nil {
				return err
			}
			if err := exists(certs.Save(dir, "ca", p), "chronik cert ca --replace replaces an authority"); err != nil {
				return err
			}
			fmt.Fprintf(cmd.OutOrStdout(), "%s is for all nodes and clients; keep %s secret\n", filepath.Join(dir, certs.CAFile), filepath.Join(dir, caKey))
			return nil
		},
	}
	f := cmd.Flags()
	f.StringVar(&dir, "ca-dir", "./ca", "the directory for the authority")
	f.StringVar(&name, "name", "Chronik", "the authority's name")
	config.DurationVar(f, &valid, "valid", authorityValid, "how long the authority's certificate is valid")
	f.BoolVar(&replace, "replace", false, "make a new authority, and trust both")
	f.BoolVar(&forget, "forget", false, "trust the new authority only")
	return cmd
}

func certNodeCommand() *cobra.Command {
	var ca, out, cluster string
	var valid time.Duration
	cmd := &cobra.Command{
		Use:   "node ID HOST...",
		Short: "Issue the certificate of a node, for its --certs-dir",
		Long: "Issues the certificate of a node. ID is its --node-id (1 if it has none), and each HOST a name or IP address at which clients reach it.\n\n" +
			"If the directory has a certificate already, that is renewed. A node notices this within a minute.",
		Example: "  chronik cert node 1 localhost 127.0.0.1 --out ./certs",
		Args:    cobra.MinimumNArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			id, err := strconv.ParseInt(args[0], 10, 32)
			if err != nil || id < 0 {
				return fmt.Errorf("%q is not a node id: ids begin at 0", args[0])
			}
			for _, h := range args[1:] {
				if strings.ContainsAny(h, ":/@ ") && !strings.Contains(h, "::") {
					return fmt.Errorf("%q is not a host: give the name or the IP address alone", h)
				}
			}
			if out == "" {
				out = fmt.Sprintf("./node-%d", id)
			}
			if strings.ContainsAny(cluster, "/?#% ") {
				return fmt.Errorf("--cluster %q: a name has none of the characters /?#%% and no spaces", cluster)
			}
			return issue(cmd, ca, out, "node", func(a *certs.Authority) (certs.PEM, error) {
				a.Cluster = cluster
				return a.Node(int32(id), args[1:], valid)
			})
		},
	}
	f := cmd.Flags()
	f.StringVar(&ca, "ca-dir", "./ca", caHelp)
	f.StringVar(&out, "out", "", "the directory for the node's files; if unset, ./node-ID")
	f.StringVar(&cluster, "cluster", "", "the name of the node's cluster, if the authority has several: its nodes refuse those of others")
	config.DurationVar(f, &valid, "valid", issuedValid, "how long the certificate is valid")
	return cmd
}

func certClientCommand() *cobra.Command {
	var ca, out string
	var valid time.Duration
	cmd := &cobra.Command{
		Use:   "client NAME",
		Short: "Issue the certificate of a client",
		Long:  "Issues the certificate of a client, whose name to the cluster is User:CN=NAME. If the directory has a certificate already, that is renewed.",
		Args:  cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if strings.TrimSpace(args[0]) == "" || strings.ContainsAny(args[0], "/\\") {
				return fmt.Errorf("%q is not a name", args[0])
			}
			if out == "" {
				out = "./" + args[0]
			}
			return issue(cmd, ca, out, "client", func(a *certs.Authority) (certs.PEM, error) { return a.Client(args[0], valid) })
		},
	}
	f := cmd.Flags()
	f.StringVar(&ca, "ca-dir", "./ca", caHelp)
	f.StringVar(&out, "out", "", "the directory for the client's files; if unset, ./NAME")
	config.DurationVar(f, &valid, "valid", issuedValid, "how long the certificate is valid")
	return cmd
}

func certRevokeCommand() *cobra.Command {
	var ca string
	cmd := &cobra.Command{
		Use:   "revoke NAME",
		Short: "Take back all certificates that a client or a node has so far",
		Long: "Takes back the certificates that a client or a node has so far: NAME is the client's, or node-ID. The command adds a line to the file " + certs.RevokedFile + " of the authority. " +
			"Copy that file into the --certs-dir of every node, which reads it within a minute. Certificates that are issued later are valid.",
		Example: "  chronik cert revoke alice\n  chronik cert revoke node-3",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if _, err := readAuthority(ca); err != nil {
				return err
			}
			if strings.TrimSpace(args[0]) == "" {
				return fmt.Errorf("%q is not a name", args[0])
			}
			if err := certs.Revoke(ca, args[0]); err != nil {
				return err
			}
			fmt.Fprintf(cmd.OutOrStdout(), "copy %s into the --certs-dir of every node\n", filepath.Join(ca, certs.RevokedFile))
			return nil
		},
	}
	cmd.Flags().StringVar(&ca, "ca-dir", "./ca", caHelp)
	return cmd
}

// issue writes the files of a node or a client: its certificate and key, and the authority's
// certificate.
func issue(cmd *cobra.Command, ca, out, base string, make func(*certs.Authority) (certs.PEM, error)) error {
	p, err := readAuthority(ca)
	if err != nil {
		return err
	}
	a, err := certs.ReadAuthority(p)
	if err != nil {
		return fmt.Errorf("--ca-dir %s: %w", ca, err)
	}
	issued, err := make(a)
	if err != nil {
		return err
	}
	if err := certs.Replace(out, base, issued, p.Certificate); err != nil {
		return err
	}
	until, err := certs.Ends(issued)
	if err != nil {
		return err
	}
	fmt.Fprintf(cmd.OutOrStdout(), "%s has %s.crt, %s.key and %s\nThey are valid until %s. To renew them, run the same command again before that day, and copy the files\n",
		out, base, base, certs.CAFile, until.UTC().Format(time.DateOnly))
	return nil
}

func readAuthority(dir string) (p certs.PEM, err error) {
	if p.Certificate, err = os.ReadFile(filepath.Join(dir, certs.CAFile)); err == nil {
		p.Key, err = os.ReadFile(filepath.Join(dir, caKey))
	}
	if errors.Is(err, fs.ErrNotExist) {
		return p, fmt.Errorf("--ca-dir: %w (chronik cert ca makes an authority)", err)
	}
	return p, err
}

func replaceAuthority(dir, name string, valid time.Duration) error {
	old, err := readAuthority(dir)
	if err != nil {
		return err
	}
	if certs.Count(old.Certificate) > 1 {
		return fmt.Errorf("%s has two authorities already: complete that change first, with --forget", filepath.Join(dir, certs.CAFile))
	}
	p, err := certs.NewAuthority(name, valid)
	if err != nil {
		return err
	}
	p.Certificate = append(p.Certificate, old.Certificate...)
	return certs.Replace(dir, "ca", p, nil)
}

func forgetAuthority(dir string) error {
	p, err := readAuthority(dir)
	if err != nil {
		return err
	}
	a, err := certs.ReadAuthority(p)
	if err != nil {
		return fmt.Errorf("--ca-dir %s: %w", dir, err)
	}
	p.Certificate = a.PEM()
	return certs.Replace(dir, "ca", p, nil)
}

// exists adds a hint to an error about a file that is there already.
func exists(err error, hint string) error {
	if errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("%w (%s)", err, hint)
	}
	return err
}
