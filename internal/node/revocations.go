package node

import (
	"context"
	"crypto/x509"
	"fmt"
	"slices"

	"github.com/chronik-go/chronik/internal/auth/certs"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
)

// The guarantee: once the cluster has accepted a revocation, every node closes the certificate's connections as soon as its
// metadata have it, and no node that starts later admits a client with the certificate. A starting node admits clients only
// after it has caught up with the metadata. It gets those from its peers, so it can't wait for that before it admits them.

// revocations enforces the cluster's revoked certificates on a node, and implements broker.Revocations.
type revocations struct{ n *Node }

// list returns the revocations in this node's metadata, which may be stale.
func (r revocations) list() certs.RevocationList {
	if c := r.n.core.Load(); c != nil {
		return c.metadata.Image().Revocations
	}
	return nil
}

// check returns an error if the cluster has revoked a certificate.
func (r revocations) check(shown *x509.Certificate) error { return r.list().Check(shown) }

// enforce closes the connections of clients and nodes when their certificates are revoked, until this node closes. The HTTP
// ports check each request, and each part of a stream.
func (r revocations) enforce(c *Core) {
	changed := make(chan struct{}, 1)
	var last certs.RevocationList
	unwatch := c.metadata.Watch(func(img *metadata.Image) {
		if slices.Equal(last, img.Revocations) {
			return
		}

		last = img.Revocations
		select {
		case changed <- struct{}{}:
		default:
		}
	})
	defer unwatch()

	for {
		select {
		case <-r.n.ctx.Done():
			return
		case <-changed:
		}

		r.n.kafka.server.CheckCertificates()
		if peers := r.n.certs.peers; peers != nil {
			peers.Disconnect(r.check)
		}
	}
}

// nodesOn implements controller.Config.RevokedNodes.
func (r revocations) nodesOn(list certs.RevocationList) (nodes []int32) {
	n := r.n
	if n.certs.peers == nil {
		return nil
	}

	shown := n.certs.peers.PeerCertificates()
	shown[n.cfg.ID()] = n.certs.stores[n.cfg.CertsDir].Current().Leaf()
	for id, certificate := range shown {
		if list.Check(certificate) != nil {
			nodes = append(nodes, id)
		}
	}
	slices.Sort(nodes)
	return nodes
}

// Change implements broker.Revocations.
func (r revocations) Change(ctx context.Context, change controller.RevocationChange, validateOnly bool) error {
	return r.n.core.Load().controller.ChangeRevocation(ctx, change, validateOnly)
}

// Effect implements broker.Revocations.
func (r revocations) Effect(one certs.Revocation) adminapi.RevocationResult {
	user, _ := r.n.certs.rules.Name(one.Subject) // A node's subject need not match a rule.
	return adminapi.RevocationResult{Revocation: one, User: user, Nodes: r.nodesOn(certs.RevocationList{one})}
}

// OfFiles implements broker.Revocations.
func (r revocations) OfFiles() (all certs.RevocationList) {
	for _, s := range r.n.certs.stores {
		all = all.With(s.FileRevocations()...)
	}
	return all
}

// notes tells the status of revocations that depend on a file.
func (r revocations) notes() []adminapi.Note {
	subjects := r.list().Lacks(r.OfFiles())
	if len(subjects) == 0 {
		return nil
	}

	named := fmt.Sprintf("%q", subjects[0])
	if len(subjects) > 1 {
		named += fmt.Sprintf(" and %d more", len(subjects)-1)
	}
	return []adminapi.Note{{
		Severity: adminapi.SeverityNote,
		Text:     fmt.Sprintf("only the file %s revokes certificates of %s, so a node without it admits them", certs.RevokedFile, named),
		Advice:   "chronik cert revoke revokes them on all nodes, and chronik cluster audit compares the nodes' files.",
	}}
}
