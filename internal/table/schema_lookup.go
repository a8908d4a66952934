package table

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"time"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/records"
	"github.com/chronik-go/chronik/internal/schema"
	"github.com/chronik-go/chronik/internal/schema/catalog"
	"github.com/chronik-go/chronik/internal/schema/resolver"
	"github.com/chronik-go/chronik/internal/table/columns"
	"github.com/chronik-go/chronik/internal/table/source"
)

const (
	// schemaMaxAge is how long a schema from a registry's REST API is used while the topic is read without interruption.
	schemaMaxAge = 10 * time.Second
	// maxKnown is how many results of the REST API are kept.
	maxKnown = 1000
	// freeMisses is how many unknown ids are looked up for a subject. Binary numbers can look like frames.
	freeMisses = 20
	// missWindow is the time in which the records of one subject may cause requests for freeMisses unknown ids.
	missWindow = time.Minute
	// maxLookupBytes bounds the texts of the schemas that are kept from the REST API.
	maxLookupBytes = 4 * schema.MaxText
)

// schemaQuery asks for the schema of a record that has arrived with a fetch.
type schemaQuery struct {
	// ID is what the record names. With only a subject, it stands for that subject's latest version.
	ID records.SchemaID
	source.Fetch
	// Recheck asks whether the subject has got the schema since it was cached.
	Recheck bool
}

// SchemaLookup finds the schemas of records. A writer stores what it decodes, and so must not use a schema that a
// restore has replaced.
type SchemaLookup struct {
	Cluster *client.Cluster
	// Registry reaches a registry's REST API. If it is nil, schemas come from client.SchemasTopic.
	Registry resolver.Transport

	// mu is held during a whole lookup, and guards the fields below.
	mu      sync.Mutex
	topic   client.Registry
	updated time.Time // when the last complete read of the schemas' topic began

	// These are for the REST API.
	results   map[records.SchemaID]lookupResult
	textBytes int
	misses    map[string]*recentMisses // by subject
}

func (l *SchemaLookup) api() resolver.Resolver {
	return resolver.Resolver{Get: l.Registry, Strict: true}
}

type lookupResult struct {
	columns.Registered
	invalid error
	asked   time.Time
}

func (r lookupResult) exists() bool { return r.Schema != nil || r.invalid != nil }

// holdsFor reports whether a result is recent enough for a query. A missing schema may be registered at any moment, but
// only a restore changes an existing one.
func (r lookupResult) holdsFor(q schemaQuery) bool {
	if r.asked.After(q.At) {
		return true
	}
	return r.exists() && !q.Recheck && r.asked.After(q.Resumed) && q.At.Sub(r.asked) < schemaMaxAge
}

type idSet = map[records.SchemaID]bool

// recentMisses has the unknown ids and GUIDs that the records of one subject have named within a missWindow.
type recentMisses struct {
	since time.Time
	ids   idSet
	// rechecked has the ids of other subjects' schemas. They have a limit of their own, so that they hide no new schema.
	rechecked idSet

	// Once there are too many, only the subject's own ids are looked up.
	own    map[int32]resolver.Identity // by version
	listed time.Time
}

// Schema implements Config.Schemas. A schema is missing only if the registry lacked it when the record arrived, or if
// it is of another subject and the records name very many unknown ids. Schema is safe for concurrent use.
func (l *SchemaLookup) Schema(ctx context.Context, id records.SchemaID, fetch source.Fetch,
	recheck bool) (columns.Registered, error) {
	l.mu.Lock()
	defer l.mu.Unlock()

	q := schemaQuery{ID: id, Fetch: fetch, Recheck: recheck}
	if l.Registry == nil {
		return l.schemaInTopic(ctx, q)
	}

	found, err := l.schemaAtRegistry(ctx, q)
	refusal, responded := errors.AsType[*resolver.Error](err)
	switch {
	case err == nil, errors.Is(err, records.ErrInvalidSchema):
		return found, err
	case responded && (refusal.Status == http.StatusUnauthorized || refusal.Status == http.StatusForbidden):
		return found, fmt.Errorf("the schema registry denies access to schema %v: %w", id, err)
	}
	return found, &Outage{Of: "the schema registry", Err: err}
}

func (l *SchemaLookup) schemaInTopic(ctx context.Context, q schemaQuery) (columns.Registered, error) {
	topic := &l.topic
	if !l.updated.After(q.At) { // Even a known id may have another schema after a restore.
		began := time.Now()
		if err := l.Cluster.SyncRegistry(ctx, topic, q.Broker); err != nil {
			return columns.Registered{}, ClusterError(client.SchemasTopic, err)
		}
		l.updated = began
	}

	v := topic.Find(q.ID)
	if v == nil {
		return columns.Registered{}, nil
	}

	parsed, err := topic.Parse(v)
	found := columns.Registered{Schema: parsed}
	for _, same := range topic.ByID(catalog.ContextOf(v.Subject), v.ID) {
		_, name := catalog.Split(same.Subject)
		found.Subjects = append(found.Subjects, name)
	}
	return found, err
}

func (l *SchemaLookup) schemaAtRegistry(ctx context.Context, q schemaQuery) (columns.Registered, error) {
	last := l.results[q.ID]
	if q.ID.ID < 0 || last.holdsFor(q) { // Some registries reject a request for a negative id.
		return last.Registered, last.invalid
	}

	if l.results == nil || len(l.results) >= maxKnown || l.textBytes > maxLookupBytes {
		l.results = map[records.SchemaID]lookupResult{}
		l.misses = map[string]*recentMisses{}
		l.textBytes = 0
	}
	misses := l.misses[q.ID.Subject]
	if misses == nil || time.Since(misses.since) > missWindow {
		misses = &recentMisses{since: time.Now(), ids: idSet{}, rechecked: idSet{}}
		l.misses[q.ID.Subject] = misses
	}

	isNewID := !q.ID.IsLatest() && !last.exists() && !misses.ids[q.ID]
	if isNewID && len(misses.ids) >= freeMisses {
		isOwn, err := l.subjectHas(ctx, q, misses)
		if !isOwn {
			return columns.Registered{}, err
		}
	}

	if q.Recheck && len(misses.rechecked) < freeMisses {
		misses.rechecked[q.ID] = true
	}
	if q.Recheck && last.exists() && !misses.rechecked[q.ID] {
		isOwn, err := l.subjectHas(ctx, q, misses)
		if !isOwn {
			return last.Registered, cmp.Or(err, last.invalid)
		}
	}

	result, err := l.askRegistry(ctx, q)
	if err != nil {
		return columns.Registered{}, err
	}
	l.results[q.ID] = result
	if !result.exists() {
		misses.ids[q.ID] = true
	}
	return result.Registered, result.invalid
}

// subjectHas reports whether the query's subject has its id. That takes one request for each fetch, and one for
// each new version.
func (l *SchemaLookup) subjectHas(ctx context.Context, q schemaQuery, misses *recentMisses) (bool, error) {
	if !misses.listed.After(q.Resumed) {
		misses.own = map[int32]resolver.Identity{}
	}
	if !misses.listed.After(q.At) {
		began := time.Now()
		if err := l.api().AddVersions(ctx, q.ID.Subject, misses.own); err != nil {
			return false, err
		}
		misses.listed = began
	}

	for _, id := range misses.own {
		sameID := q.ID.ID > 0 && id.ID == q.ID.ID
		sameGUID := q.ID.GUID != "" && id.GUID == q.ID.GUID
		if sameID || sameGUID {
			return true, nil
		}
	}
	return false, nil
}

// askRegistry returns an error only if a request fails.
func (l *SchemaLookup) askRegistry(ctx context.Context, q schemaQuery) (result lookupResult, err error) {
	result.asked = time.Now()
	found, err := q.ID.Load(ctx, l.api())
	if errors.Is(err, records.ErrInvalidSchema) {
		result.invalid = err
	} else if err != nil || found.Version == nil {
		return result, err
	}

	l.textBytes += found.TextBytes
	result.Schema = found.Schema
	if q.ID.ID <= 0 {
		return result, nil
	}
	result.Subjects, err = l.api().Subjects(ctx, int64(q.ID.ID), found.Version.Subject)
	return result, err
}
