package node

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/cluster/controller/bootstrap"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/storage/objstore"
)

// input reads and validates what a setting names: a URL, a file or a directory. It changes nothing, sends no
// request, and leaves nothing open.
type input struct {
	flag string // empty if the errors name their setting
	read func() error
}

// inputs returns the inputs that both Open and Check validate.
func (n *Node) inputs() []input {
	return []input{
		{"", n.readOwnStore},
		{"", n.readForeignStore},
		{"", n.readReplicationStore},
		{"", n.readCertificateNames},
		{"certs-dir", n.readCertificates},
		{"", n.readOIDC},
		{"kafka-config", n.readTokenKeys},
		{"", n.readKeytab},
		{"", n.readMetricsToken},
	}
}

// readInputs returns the first error of the inputs.
func (n *Node) readInputs() error {
	for _, in := range n.inputs() {
		if err := in.read(); err != nil {
			return err
		}
	}
	return nil
}

// Check finds the settings with which Open or the start after it would fail, or clients would reject the node's certificate.
// It changes nothing, and cfg need not be valid. doubts are warnings about failures that depend on the machine, on the
// user or on the cluster's state, so that a server elsewhere may start all the same.
func Check(cfg *config.Node, log *slog.Logger) (problems []config.Problem, doubts []string) {
	n := &Node{cfg: cfg, log: log, fs: vfs.OS{}, clock: clock.System{}}
	found := func(flag string, err error, certain bool) {
		switch {
		case err == nil:
		case certain:
			problems = append(problems, config.Problem{Flag: flag, Text: err.Error()})
		default:
			doubts = append(doubts, "the start may fail: "+err.Error())
		}
	}
	for _, in := range n.inputs() {
		found(in.flag, in.read(), true)
	}
	if err := objstore.CheckDirectory(n.stores.Own); err != nil {
		doubts = append(doubts, "nothing can be uploaded to --remote-url: "+err.Error())
	}
	if err := objstore.CheckDirectory(n.stores.Replication); err != nil {
		doubts = append(doubts, "nothing can be uploaded to --remote-replication-url: "+err.Error())
	}
	if err := objstore.CheckDirectory(n.stores.Foreign); err != nil {
		doubts = append(doubts, "nothing can be restored from --restore-from: "+err.Error())
	}
	for _, note := range keytabNotes(n.kerberos) {
		doubts = append(doubts, note.Text+". "+note.Advice)
	}
	id, err := n.inspectDir()
	found("", err, false)
	found("certs-dir", n.checkOwnCertificate(id), true)
	found("certs-dir", n.inspectHosts(), true)
	err = n.inspectAuditLog()
	found("", err, !errors.Is(err, fs.ErrPermission))
	found("", n.inspectFirstUsers(), n.bootstrapsAlone())
	found("", n.inspectAdministrator(), n.bootstrapsAlone())
	return problems, doubts
}

func (n *Node) readMetricsToken() error {
	if n.cfg.MetricsTokenFile == "" || n.cfg.AdminAddr == "" {
		return nil
	}
	if _, err := config.ReadToken(n.cfg.MetricsTokenFile); err != nil {
		return fmt.Errorf("--metrics-token-file: %w", err)
	}
	return nil
}

// inspectDir predicts the outcome of openDir, apart from the lock, and the id that the node would
// have.
func (n *Node) inspectDir() (id int32, err error) {
	dir := n.cfg.DataDir
	if err := mayCreateIn(dir); err != nil {
		return n.cfg.ID(), fmt.Errorf("data directory %s: %w", dir, err)
	}
	if !n.hasIdentity() {
		return n.cfg.ID(), n.foreignDir(dir)
	}
	stored, err := bootstrap.Open(n.identityOptions()) // Open writes nothing if the identity exists.
	if err != nil {
		return n.cfg.ID(), err
	}
	return stored.Node, nil
}

// hasIdentity is false only if the data directory is known to have none.
func (n *Node) hasIdentity() bool {
	_, err := n.fs.Stat(filepath.Join(n.cfg.DataDir, bootstrap.FileName))
	return !errors.Is(err, fs.ErrNotExist)
}

// bootstrapsAlone reports whether starting would bootstrap a new, empty single-node cluster.
func (n *Node) bootstrapsAlone() bool {
	return !n.hasIdentity() && len(n.cfg.Peers) == 0 && n.cfg.Remote.Restore == ""
}

// mayWrite is W_OK of access(2).
const mayWrite = 2

// mayCreateIn returns an error if this process could not make a directory, or files in it.
func mayCreateIn(dir string) error {
	info, err := os.Stat(dir)
	switch {
	case errors.Is(err, fs.ErrNotExist) && filepath.Dir(dir) != dir:
		return mayCreateIn(filepath.Dir(dir))
	case err != nil:
		return err
	case !info.IsDir():
		return syscall.ENOTDIR
	}
	return syscall.Access(dir, mayWrite)
}

// inspectAuditLog predicts the outcome of openAudit, which follows the creation of the data
// directory and of its parents.
func (n *Node) inspectAuditLog() error {
	path := n.cfg.AuditLog
	if path == "" {
		return nil
	}
	info, err := os.Stat(path)
	switch dir := filepath.Dir(path); {
	case err == nil && info.IsDir():
		err = syscall.EISDIR
	case err == nil:
		err = syscall.Access(path, mayWrite)
	case !errors.Is(err, fs.ErrNotExist):
	case within(n.cfg.DataDir, dir):
		err = mayCreateIn(dir)
	default:
		err = syscall.Access(dir, mayWrite)
	}
	if err != nil {
		return fmt.Errorf("--audit-log %s: %w", path, err)
	}
	return nil
}

// within reports whether a path is dir, or lies below it.
func within(path, dir string) bool {
	inner, errInner := filepath.Abs(path)
	outer, errOuter := filepath.Abs(dir)
	return errInner == nil && errOuter == nil && strings.HasPrefix(inner+"/", outer+"/")
}

// inspectFirstUsers returns the error that createFirstUsers would return in a cluster whose first users were never
// created.
func (n *Node) inspectFirstUsers() error {
	if n.cfg.BootstrapUserFile == "" {
		return nil
	}
	logins, err := n.bootstrapLogins()
	if err == nil {
		_, err = firstUsers(logins)
	}
	return err
}
