package controller

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"slices"

	"github.com/chronik-go/chronik/internal/auth/certs"
	"github.com/chronik-go/chronik/internal/cluster/controller/controllerpb"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
)

// maxRevocations bounds the revocations of a cluster.
const maxRevocations = 10_000

// RevocationChange adds a revocation to the cluster's list, or removes it.
type RevocationChange struct {
	Revocation certs.Revocation
	Undo       bool
}

// ChangeRevocation returns once this node's image has the change, and may be called on any node. It rejects a revocation
// that would leave the metadata quorum without a majority, because nobody could undo that. The error matches ErrOlderNode
// while the cluster has a node that would ignore the revocation.
func (c *Controller) ChangeRevocation(ctx context.Context, change RevocationChange, validateOnly bool) error {
	// The leader repeats this check. It is needed here too, because the leader may be too old to understand the request.
	nodes := slices.Collect(maps.Values(c.machine.Image().Nodes))
	if err := c.cfg.checkVersions(metadata.RevocationsVersion, nodes); err != nil {
		return err
	}

	what := &controllerpb.Ask_ChangeRevocation{ChangeRevocation: encodeJSON(&change)}
	ans, err := c.ask(ctx, &controllerpb.Ask{ValidateOnly: validateOnly, What: what}, 1)
	if err != nil {
		return err
	}

	_, err = c.machine.Await(ctx, ans.Index)
	return cmp.Or(fromProto(ans.Items[0].Error), err)
}

func (r *round) changeRevocation(d *decision, text []byte, marks itemMarks) *controllerpb.Command {
	var cmd *controllerpb.Command
	r.decideItems(d, marks, func(_ int, alreadyDone bool) (*controllerpb.Item, int, *Error) {
		var change RevocationChange
		if err := json.Unmarshal(text, &change); err != nil {
			return nil, 0, reject(ErrInvalidRequest, "%v", err)
		}

		listed := r.builder.Revocations().Has(change.Revocation)
		if alreadyDone || listed != change.Undo {
			return nil, 0, nil
		}
		if !change.Undo {
			if err := r.checkRevocation(change.Revocation); err != nil {
				return nil, 0, err
			}
		}

		cmd = &controllerpb.Command{Op: &controllerpb.Command_ChangeRevocation{ChangeRevocation: text}}
		return nil, len(text), nil
	})
	return cmd
}

// checkRevocation returns nil if the list may get another revocation.
func (r *round) checkRevocation(added certs.Revocation) *Error {
	if err := certs.CheckSubject(added.Subject); err != nil {
		return reject(ErrInvalidRequest, "%v", err)
	}

	list := r.builder.Revocations()
	if len(list) >= maxRevocations {
		return reject(ErrPolicy, "the cluster has %d revocations, which is the limit: "+
			"remove those of expired certificates with chronik cert unrevoke", len(list))
	}

	nodes := slices.Collect(maps.Values(r.nodesByID()))
	return cmp.Or(
		r.cfg.checkVersions(metadata.RevocationsVersion, nodes),
		r.cfg.checkMajorityWithout(list.With(added), nodes),
		r.checkImageSize(),
	)
}

// checkMajorityWithout returns nil unless a list would disconnect voters that the metadata quorum needs. It takes the
// whole list, because a node that an earlier command has revoked may still be connected.
func (cfg *Config) checkMajorityWithout(list certs.RevocationList, nodes []*metadata.Node) *Error {
	if cfg.RevokedNodes == nil {
		return nil
	}
	revoked := cfg.RevokedNodes(list)
	if len(revoked) == 0 {
		return nil
	}

	var voters, remaining int
	for _, n := range nodes {
		if !n.Voter {
			continue
		}

		voters++
		live := cfg.Live == nil || slices.Contains(cfg.Live(), n.ID)
		if live && !slices.Contains(revoked, n.ID) {
			remaining++
		}
	}

	if 2*remaining > voters {
		return nil
	}
	return reject(ErrPolicy, "the nodes %v use revoked certificates then, and the metadata quorum would lose its majority: "+
		"give them new certificates first, and revoke the old ones with --issued-before", revoked)
}

func applyChangeRevocation(b *metadata.Builder, text []byte) (corruption error) {
	var change RevocationChange
	if err := json.Unmarshal(text, &change); err != nil {
		return err
	}

	if change.Undo {
		b.PutRevocations(b.Revocations().Without(change.Revocation))
	} else {
		b.PutRevocations(b.Revocations().With(change.Revocation))
	}
	return nil
}
