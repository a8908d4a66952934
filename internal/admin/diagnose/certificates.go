package diagnose

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/auth/certs"
)

// addExpiries marks the nodes with expired certificates. o.nodes and o.health must already be filled in.
func (o *Overview) addExpiries() {
	for _, e := range o.health.Expired {
		if n := o.node(e.Node); n != nil {
			n.CertificateExpired = true
			n.unusable = slices.Contains(o.health.Unusable, n.ID)
		}
	}
}

// checkExpiries reports each node with expired certificates once.
func (o *Overview) checkExpiries(j *checker) {
	for rest := o.health.Expired; len(rest) > 0; {
		first := rest[0]
		var uses []string
		advice := fmt.Sprintf("Renew it with chronik cert node %d HOST, and copy the files: the node needs no restart. "+
			"If it is the CA that has expired, rotate that first.", first.Node)

		avoided := false
		for ; len(rest) > 0 && rest[0].Node == first.Node; rest = rest[1:] {
			avoided = avoided || rest[0].Avoided
			if rest[0].Listener == "" {
				uses = append(uses, "the peer and HTTP ports")
			} else {
				uses = append(uses, "the listener "+rest[0].Listener)
			}
		}
		if avoided {
			advice += " Until then, it leads only what the others can't."
		}

		j.bad(suggestion{advice: advice, step: ShowNodes}, "the certificate of node %d has expired on %s UTC, so new connections to %s fail",
			first.Node, first.Since.UTC().Format(time.DateTime), strings.Join(uses, " and "))
	}
}

// expiriesAgainstStopping returns why expired certificates forbid stopping a node, or any node if node is -1. Connections
// between nodes survive an expiry, but a restarted node has to make new ones.
func (o *Overview) expiriesAgainstStopping(node int32) (reason string, remarks []string) {
	for _, e := range o.health.Expired {
		expired := fmt.Sprintf("the certificate of node %d has expired", e.Node)
		switch {
		case e.Listener != "":
			remarks = append(remarks, fmt.Sprintf("%s on the listener %s, so clients can't connect there", expired, e.Listener))
		case e.Node == node || len(o.nodes) == 1:
			remarks = append(remarks, expired+": renew it before you start the node again")
		default:
			return expired + ", so a restarted node could not reconnect to it: renew it first", nil
		}
	}
	return "", remarks
}

// revocations audits whether all nodes reject the same certificates. Only their files can differ.
func (a *Audit) revocations(ctx context.Context, s *client.Cluster, nodes []int32) error {
	var inFiles certs.RevocationList
	var older []int32
	rejected := map[int32]certs.RevocationList{}
	for _, id := range nodes {
		own, err := s.RevocationsOf(ctx, id)
		if errors.Is(err, client.ErrNoRevocations) {
			older = append(older, id)
			continue
		}
		if err != nil {
			return fmt.Errorf("the revoked certificates of node %d: %w", id, err)
		}

		inFiles = inFiles.With(own.File...)
		rejected[id] = own.Cluster.With(own.File...)
	}

	for _, id := range slices.Sorted(maps.Keys(rejected)) {
		if admitted := rejected[id].Lacks(inFiles); len(admitted) > 0 {
			a.Bad("Revoke them on all nodes: chronik cert revoke "+client.Quoted(admitted[0]),
				"node %d admits certificates that other nodes have in their file %s: %s", id, certs.RevokedFile, client.Named(admitted))
		}
	}
	if len(inFiles) > 0 && len(older) > 0 {
		a.Note("Compare the files yourself, or finish the upgrade.",
			"the file %s was not audited on %s, whose release does not report it", certs.RevokedFile, client.NodesNamed(older))
	}
	return nil
}
