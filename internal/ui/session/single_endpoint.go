package session

import (
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/chronik-go/chronik/internal/admin/diagnose"
)

// nodeCommands are the commands that depend on the real nodes and replicas, which a single endpoint hides from other
// clients. Each includes its subcommands.
var nodeCommands = []string{"cluster", "reassign", "apply", "pod", "debug", "client", "topic describe", "topic list"}

// revealNodes lets one of the nodeCommands see the nodes behind a single endpoint.
func (s *Session) revealNodes(ctx context.Context, cmd *cobra.Command) error {
	path := strings.TrimPrefix(cmd.CommandPath(), "chronik ") + " "
	includes := func(name string) bool { return strings.HasPrefix(path, name+" ") }
	if !slices.ContainsFunc(nodeCommands, includes) {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, s.ResponseTimeout)
	defer cancel()
	return s.RevealNodes(ctx, diagnose.SingleEndpoint(ctx, s.Cluster), s.Dialer.Dial)
}
