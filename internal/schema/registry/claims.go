package registry

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"
	"uuid"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/schema/catalog"
	"github.com/chronik-go/chronik/internal/schema/guard"
)

// This file serves the lookups of schema validation (package guard) on the node that a producer is connected to.
// verify.go has the leader's part.

// maxCachedClaims bounds the confirmed claims that a node caches.
const maxCachedClaims = 32 << 10

// claimCache has the claims that the leader has confirmed. They do not expire, so that they hold while there is no
// leader. Instead they are verified again in the background.
type claimCache struct {
	mu       sync.RWMutex
	topic    uuid.UUID              // the id of the _schemas topic against which the claims were checked
	subjects map[guard.Claim]string // the subject that makes a claim true, without its context
}

// lacking returns the claims that are not cached for the given _schemas topic, which may be nil.
func (p *claimCache) lacking(topic *metadata.Topic, claims []guard.Claim) (out []guard.Claim) {
	p.mu.RLock()
	defer p.mu.RUnlock()
	if topic == nil || topic.ID != p.topic {
		return claims
	}
	for _, claim := range claims {
		if p.subjects[claim] == "" {
			out = append(out, claim)
		}
	}
	return out
}

// update stores the leader's answer about some claims, and returns the false ones.
func (p *claimCache) update(topic uuid.UUID, claims []guard.Claim, subjects []string) (denied []guard.Claim) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.topic != topic {
		p.topic = topic
		p.subjects = map[guard.Claim]string{}
	}
	for i, claim := range claims {
		if subjects[i] == "" {
			delete(p.subjects, claim)
			denied = append(denied, claim)
			continue
		}
		p.subjects[claim] = subjects[i]
	}
	for claim := range p.subjects { // Map iteration evicts random claims.
		if len(p.subjects) <= maxCachedClaims {
			break
		}
		delete(p.subjects, claim)
	}
	return denied
}

// Deny checks at most guard.MaxClaims claims, and returns the false claims. A claim is denied only by a leader that a
// quorum has confirmed after the call began. Deny returns at once if this node has cached all the claims as true.
// Otherwise it waits for the leader, and fails after the timeout.
func (r *Registry) Deny(ctx context.Context, claims []guard.Claim, timeout time.Duration) ([]guard.Claim, error) {
	topic := r.topic()
	claims = r.confirmedClaims.lacking(topic, claims)
	if len(claims) == 0 {
		return nil, nil
	}
	ctx, cancel := clock.WithTimeout(ctx, r.cfg.Clock, timeout)
	defer cancel()
	if topic == nil {
		// A request would create the topic, which would block a migration from another registry.
		img, err := r.cfg.LatestImage(ctx)
		if err != nil {
			return nil, err
		}
		if topic = img.Topics.At(metadata.SchemasTopic); topic == nil {
			return claims, nil
		}
	}
	subjects, err := r.askToVerify(ctx, claims)
	if err != nil {
		return nil, err
	}
	r.startRevalidation.Do(func() { r.workers.Go(r.keepRevalidating) })
	return r.confirmedClaims.update(topic.ID, claims, subjects), nil
}

// askToVerify sends claims to the leader (verifyClaims). For each claim it returns the subject that makes the claim
// true, or "".
func (r *Registry) askToVerify(ctx context.Context, claims []guard.Claim) (subjects []string, err error) {
	c, err := parseCall(Request{Method: verifyMethod, Path: "/claims", Body: catalog.Marshal(claims)})
	if err != nil {
		return nil, err
	}
	a, err := r.askLeader(ctx, c)
	if err != nil {
		return nil, err
	}
	if json.Unmarshal(a.Body, &subjects) != nil || len(subjects) != len(claims) {
		return nil, fmt.Errorf("the leader has answered %d claims with %.100q", len(claims), a.Body)
	}
	return subjects, nil
}

// keepRevalidating calls revalidate at intervals until the registry is closed.
func (r *Registry) keepRevalidating() {
	for clock.Sleep(r.ctx, r.cfg.Clock, cacheAge/2) == nil {
		r.revalidate()
	}
}

// revalidate evicts the claims whose versions have been deleted permanently.
func (r *Registry) revalidate() {
	r.confirmedClaims.mu.RLock()
	from := r.confirmedClaims.topic
	known := maps.Clone(r.confirmedClaims.subjects)
	r.confirmedClaims.mu.RUnlock()
	for claims := range slices.Chunk(slices.Collect(maps.Keys(known)), guard.MaxClaims) {
		if topic := r.topic(); !topic.OfRegistry() || topic.ID != from {
			return
		}
		// With the whole name of the subject, the leader need not parse the schema again.
		exact := slices.Clone(claims)
		for i, claim := range claims {
			exact[i].Subject = guard.Subject{Name: known[claim]}
		}
		subjects, err := r.askToVerify(r.ctx, exact)
		if err != nil {
			return // The claims stay cached until the next attempt.
		}
		r.confirmedClaims.update(from, claims, subjects)
	}
}
