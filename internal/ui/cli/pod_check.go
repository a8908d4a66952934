package cli

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/chronik-go/chronik/internal/admin/diagnose"
	"github.com/chronik-go/chronik/internal/ui/session"
)

// releaseChange is what an upgrade or a rollback of the Helm chart is about to do.
type releaseChange struct {
	diagnose.Rollout
	namespace string
	set       string  // the name of the StatefulSet
	domain    string  // the name of the headless Service, below which each pod has a name
	shrinks   bool    // the chart has seen that there are more pods now
	claims    []int32 // the new pods whose volumes exist already
	settings  string  // the text of chronik.toml afterwards
}

func podCheck(o *session.Options) *cobra.Command {
	var c releaseChange
	var advice string
	cmd := &cobra.Command{Use: "check", Short: "Fail if a Helm upgrade would cause loss of quorum", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := c.check(cmd, o); err != nil {
				// This is one line, because Helm 4 shows a hook's line breaks as \n.
				return fmt.Errorf("refused, and nothing was changed: %w  (%s)", err, advice)
			}
			return nil
		}}
	f := cmd.Flags()
	f.Int32Var(&c.Nodes, "nodes", 0, "the number of nodes after the upgrade")
	f.BoolVar(&c.Restarts, "restarts", true, "whether the pods are replaced")
	f.BoolVar(&c.shrinks, "shrinks", false, "the upgrade is known to reduce the number of pods")
	f.Int32SliceVar(&c.claims, "claims", nil, "the new pods whose volumes exist already")
	f.StringVar(&c.namespace, "namespace", "", "the release's namespace")
	f.StringVar(&c.set, "set", "", "the name of the StatefulSet")
	f.StringVar(&c.domain, "domain", "", "the full name of the headless Service")
	f.StringVar(&c.settings, "settings", "", "the contents of chronik.toml after the upgrade")
	f.StringVar(&advice, "advice", "", "text to append to the error if the check fails")
	return cmd
}

func (c *releaseChange) check(cmd *cobra.Command, o *session.Options) error {
	if err := checkPodSettings(c.settings); err != nil {
		return fmt.Errorf("no pod could start with the values settings and kafkaConfig: %w", err)
	}
	ctx := cmd.Context()
	if !c.shrinks && !mayExist(ctx, c.domain) { // Argo CD runs this before the first start too
		cmd.Println("no pod runs")
		return nil
	}
	var objection *diagnose.Objection
	var unknown error
	for end := time.Now().Add(podTimeout); time.Now().Before(end); {
		var view *diagnose.Overview
		if view, unknown = conclusiveView(o, cmd); unknown == nil {
			if objection = c.evaluate(view); objection == nil {
				cmd.Println("the cluster keeps its majorities")
				return nil
			}
			if !objection.Passing {
				break
			}
		}
		if err := pause(ctx); err != nil {
			return err
		}
	}
	if objection != nil {
		return errors.New(objection.Text)
	}
	if c.shrinks || mayExist(ctx, fmt.Sprintf("%s-%d.%s", c.set, c.Nodes+1, c.domain)) {
		return fmt.Errorf("the cluster does not tell whether the nodes above %d are drained: %w", c.Nodes, unknown)
	}
	if objection := c.AgainstBlindly(listening(ctx, o)); objection != nil {
		return errors.New(objection.Text)
	}
	// The upgrade is allowed, because it may repair the cluster, or create the credentials that were just rejected.
	cmd.Println("the change goes on unchecked:", unknown)
	return nil
}

func (c *releaseChange) evaluate(view *diagnose.Overview) *diagnose.Objection {
	for _, id := range c.claims {
		if !view.Has(id) {
			return &diagnose.Objection{Text: fmt.Sprintf("pod %d would get the volume of a node that is not in the cluster any more. "+
				"Delete that volume first: kubectl --namespace %s delete pvc data-%s-%[1]d", id, c.namespace, c.set)}
		}
	}
	return view.Against(c.Rollout)
}

// listening reports for each address in --brokers whether it accepts connections. The chart lists the pods in that flag
// in order.
func listening(ctx context.Context, o *session.Options) []bool {
	addrs := strings.Split(o.Brokers, ",")
	up := make([]bool, len(addrs))
	var dials sync.WaitGroup
	for i, addr := range addrs {
		dials.Go(func() {
			if conn, err := (&net.Dialer{Timeout: o.ResponseTimeout}).DialContext(ctx, "tcp", addr); err == nil {
				up[i] = true
				conn.Close()
			}
		})
	}
	dials.Wait()
	return up
}

// mayExist is false if DNS denies that there is such a host.
func mayExist(ctx context.Context, host string) bool {
	_, err := net.DefaultResolver.LookupHost(ctx, host+".")
	return !noSuchHost(err)
}
