package cli

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/chronik-go/chronik/internal/admin/change"
	"github.com/chronik-go/chronik/internal/admin/diagnose"
	"github.com/chronik-go/chronik/internal/daemon/pod"
	"github.com/chronik-go/chronik/internal/ui/session"
)

// podTimeout is how long the chart's commands try to get a conclusive view of the cluster.
const podTimeout = 30 * time.Second

// podCommand returns the commands that the Helm chart runs in its containers. They are hidden, because
// they are not meant for users.
func podCommand() *cobra.Command {
	o := &session.Options{}
	cmd := session.AddFlags(&cobra.Command{Use: "pod", Short: "Internal commands used by the Helm chart", Hidden: true}, o)
	for _, step := range []*cobra.Command{podPrepare(), podHold(o), podCheck(o), podAwait(o), podReplace(), podAdmitWriter(o)} {
		step.Hidden = true
		cmd.AddCommand(step)
	}
	return cmd
}

// conclusiveView fetches the cluster's state, and fails if that does not show which nodes the quorums
// depend on. It reconnects each time, because pod addresses change.
func conclusiveView(o *session.Options, cmd *cobra.Command) (*diagnose.Overview, error) {
	o.FilePassword = "" // Kubernetes may have updated the mounted Secret.
	s, ctx, done, err := o.Open(cmd, false)
	if err != nil {
		return nil, err
	}
	defer done()
	view, err := diagnose.ReadOverview(ctx, s.Cluster)
	if err != nil {
		return nil, err
	}
	return view, view.Conclusive()
}

func noSuchHost(err error) bool {
	dns, ok := errors.AsType[*net.DNSError](err)
	return ok && dns.IsNotFound
}

func podPrepare() *cobra.Command {
	var settings, machine, admin, passwordFile string
	cmd := &cobra.Command{Use: "prepare DIR", Short: "Write a node's startup files", Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if admin != "" {
				password, err := session.ReadPassword(passwordFile, cmd.InOrStdin())
				if err != nil {
					return err
				}
				if err := pod.WriteAdministrator(args[0], admin, password); err != nil {
					return err
				}
			}
			if machine == "" {
				return nil
			}
			api, err := pod.InCluster()
			if err != nil {
				return err
			}
			zone, err := api.Zone(cmd.Context(), machine)
			if err != nil {
				return fmt.Errorf("asking Kubernetes for the zone: %w", err)
			}
			cmd.Printf("the zone of %s is %q\n", machine, zone)
			return pod.WriteSettings(args[0], settings, zone)
		}}
	f := cmd.Flags()
	f.StringVar(&admin, "admin", "", "the name of the first administrator")
	f.StringVar(&passwordFile, "admin-password-file", "", "the file with its password")
	f.StringVar(&machine, "zone-of", "", "the Kubernetes node whose zone becomes the rack")
	f.StringVar(&settings, "settings", "", "the TOML file to copy and add the rack to")
	return cmd
}

func podHold(o *session.Options) *cobra.Command {
	var limit time.Duration
	cmd := &cobra.Command{Use: "hold", Short: "Wait until this pod's node can stop without loss of quorum", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			node, err := change.ParseNode(os.Getenv("CHRONIK_NODE_ID"))
			if err != nil {
				return fmt.Errorf("CHRONIK_NODE_ID: %w", err)
			}
			ctx, cancel := context.WithTimeout(cmd.Context(), limit)
			defer cancel()
			cmd.SetContext(ctx)
			return holdPod(o, cmd, node)
		}}
	cmd.Flags().DurationVar(&limit, "for", time.Minute, "the maximum time to wait")
	return cmd
}

// holdPod waits until the node can stop without loss of quorum. It needs two consecutive successful checks,
// because the cluster takes a moment to notice that a node has stopped. Kubernetes shows its error as an
// event, and stops the node in any case.
func holdPod(o *session.Options, cmd *cobra.Command, node int32) error {
	answered := time.Now()
	reason := "the cluster has not answered"
	for good := 0; !outOfService(cmd.Context(), o); {
		view, err := conclusiveView(o, cmd)
		switch {
		case errors.Is(err, diagnose.ErrProxyMode), err != nil && time.Since(answered) > podTimeout:
			return fmt.Errorf("node %d stops unchecked: %w", node, err)
		case err == nil:
			answered = time.Now()
			if why := view.Indispensable(node); why != "" {
				cmd.Println("waiting:", why)
				reason = why
				good = 0
			} else if good++; good == 2 {
				return nil
			}
		}
		if pause(cmd.Context()) != nil {
			return fmt.Errorf("node %d can wait no longer, although %s", node, reason)
		}
	}
	return nil
}

// outOfService says whether the pod's own node does not listen, or has lost its DNS name because the Helm
// release is being uninstalled.
func outOfService(ctx context.Context, o *session.Options) bool {
	conn, err := (&net.Dialer{Timeout: o.ResponseTimeout}).DialContext(ctx, "tcp", o.Brokers)
	if err == nil {
		conn.Close()
	}
	return noSuchHost(err) || errors.Is(err, syscall.ECONNREFUSED)
}

func podAwait(o *session.Options) *cobra.Command {
	var nodes int32
	cmd := &cobra.Command{Use: "await", Short: "Wait until all nodes have joined, or until the Job's deadline", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			for {
				view, err := conclusiveView(o, cmd)
				for id := int32(1); err == nil && id <= nodes; id++ {
					if !view.Has(id) {
						err = fmt.Errorf("node %d has not joined", id)
					}
				}
				if err == nil || errors.Is(err, diagnose.ErrProxyMode) {
					return nil
				}
				cmd.Println("waiting:", err)
				if err := pause(cmd.Context()); err != nil {
					return err
				}
			}
		}}
	cmd.Flags().Int32Var(&nodes, "nodes", 1, "the number of nodes")
	return cmd
}

func podReplace() *cobra.Command {
	return &cobra.Command{Use: "replace NAMESPACE POD=UID...", Short: "Delete pods so that their StatefulSet recreates them", Args: cobra.MinimumNArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			api, err := pod.InCluster()
			if err != nil {
				return err
			}
			for _, arg := range args[1:] {
				name, uid, _ := strings.Cut(arg, "=")
				if err := api.Delete(cmd.Context(), args[0], name, uid); err != nil {
					return err
				}
				cmd.Printf("pod %s is replaced\n", name)
			}
			return nil
		}}
}
