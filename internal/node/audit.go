package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/base/printable"
)

// openAudit opens the audit log, which records denials, authentications, and changes that affect other clients.
// Without --audit-log these events go to the server log, except for successful authentications.
func (n *Node) openAudit() error {
	path := n.cfg.AuditLog
	if path == "" {
		return nil
	}
	n.auditFile = &auditFile{path: path, clock: n.clock, patience: auditPatience}
	switch err := n.auditFile.open(); {
	case errors.Is(err, errAuditHangs):
		n.log.Error("the audit log does not open, so its entries go to the server log until it does", "file", path)
	case err != nil:
		return fmt.Errorf("--audit-log: %w", err)
	}

	out := printable.NewWriter(n.auditFile) // The handlers escape only some control characters.
	handler := slog.Handler(slog.NewTextHandler(out, nil))
	if n.cfg.LogFormat == "json" {
		handler = slog.NewJSONHandler(out, nil)
	}

	handler = slog.NewMultiHandler(withFallback{handler, n.log}, n.diagnostics.Log.FailedLogins())
	n.audit = auth.NewOwnAudit(slog.New(handler), n.syncAudit, n.clock)
	return nil
}

// syncAudit makes the audit log durable. A failure is logged, but does not stop the request that waits for it.
func (n *Node) syncAudit() {
	if err := n.auditFile.sync(); err != nil {
		n.log.Error("the audit log could not be synced, so a power cut may lose its latest entries", "error", err)
	}
}

// withFallback sends an entry to the server log if it can't be written to the audit log, for example because that
// file's disk is full or hangs. The audit log has no loggers with attributes or groups, whose entries would lose the
// fallback.
type withFallback struct {
	slog.Handler
	server *slog.Logger
}

// Handle implements slog.Handler.
func (h withFallback) Handle(ctx context.Context, r slog.Record) error {
	err := h.Handler.Handle(ctx, r)
	if err == nil {
		return nil
	}

	r = r.Clone()
	r.Level = slog.LevelError
	r.AddAttrs(slog.String("audit_log_error", err.Error()))
	return h.server.Handler().Handle(ctx, r)
}
