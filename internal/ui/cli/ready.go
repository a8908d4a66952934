package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/ui/session"
)

// readyCommand is for health checks where there is no other HTTP client, such as in a container
// with nothing but chronik.
func readyCommand() *cobra.Command {
	addr := "localhost:9644"
	if set := os.Getenv("CHRONIK_ADMIN_ADDR"); set != "" {
		addr = localAdminAddr(set)
	}
	timeout := 5 * time.Second
	cmd := &cobra.Command{
		Use:   "ready",
		Short: "Check node readiness: exit with 0 if it serves clients, or print the reason and exit with 1",
		Args:  cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			ctx, cancel := context.WithTimeout(cmd.Context(), timeout)
			defer cancel()
			defer session.Announce(cmd.ErrOrStderr(), session.Always(addr+" to respond"))()
			return askReady(ctx, addr)
		},
	}
	cmd.Flags().StringVar(&addr, "admin-addr", addr, "the node's admin address; CHRONIK_ADMIN_ADDR sets the default")
	config.DurationVar(cmd.Flags(), &timeout, "timeout", timeout, "how long to wait for the node's response")
	return cmd
}

// askReady asks a node's /readyz, which answers without TLS on every node.
func askReady(ctx context.Context, addr string) error {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return fmt.Errorf("--admin-addr is host:port, not %q", addr)
	}
	if ip := net.ParseIP(host); host == "" || ip != nil && ip.IsUnspecified() {
		host = "localhost" // the node listens on all addresses
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+net.JoinHostPort(host, port)+"/readyz", nil)
	if err != nil {
		return err
	}
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		return fmt.Errorf("no node answers on its admin address: %w", err)
	}
	defer res.Body.Close()
	text, err := io.ReadAll(io.LimitReader(res.Body, 4096))
	if err != nil {
		return err
	}
	if res.StatusCode != http.StatusOK {
		return errors.New(strings.TrimSpace(string(text)))
	}
	return nil
}
