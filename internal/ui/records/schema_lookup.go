package records

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/schema"
	"github.com/chronik-go/chronik/internal/schema/catalog"
	"github.com/chronik-go/chronik/internal/schema/resolver"
	"github.com/chronik-go/chronik/internal/ui/session"
)

var (
	// ErrInvalidSchema means that a schema is registered, but can't be parsed.
	ErrInvalidSchema = errors.New("invalid schema")
	// ErrRegistryDenied means that the schema registry has rejected the user.
	ErrRegistryDenied = errors.New("the schema registry denies access")
)

const (
	// schemaMaxAge is how long a schema from a registry's REST API is used while the topic is read without interruption.
	schemaMaxAge = 10 * time.Second
	// missWindow is the time in which the records of one subject may cause requests for freeMisses unknown ids.
	missWindow = time.Minute
	// maxLookupBytes bounds the texts of the schemas that are kept from the REST API.
	maxLookupBytes = 4 * schema.MaxText
)

// SchemaQuery asks for the schema of a record.
type SchemaQuery struct {
	// ID is what the record names. With only a subject, it stands for that subject's latest version.
	ID client.SchemaID
	// Fetched is when the record has arrived, and Broker the node that has sent it.
	Fetched time.Time
	Broker  int32
	// Resumed is the end of the last interruption of reading, during which the cluster may have been restored.
	Resumed time.Time
	// Recheck asks whether the subject has got the schema since it was cached.
	Recheck bool
}

func (q SchemaQuery) wantsLatest() bool { return q.ID.GUID == "" && q.ID.ID == 0 }

// FoundSchema is the result of a SchemaQuery.
type FoundSchema struct {
	// Schema is nil if the registry lacks it.
	Schema *schema.Schema
	// Subjects has the subjects that have the schema's id, without their contexts.
	Subjects []string
}

// SchemaLookup finds the schemas of records for a command that stores what it decodes, and so must not use a schema that
// a restore has replaced. Only its method Schema is safe for concurrent use.
type SchemaLookup struct {
	// mu is held during a whole lookup, and guards all other fields.
	mu      sync.Mutex
	source  schemaSource
	updated time.Time // when the last complete read of the schemas' topic began

	// These are for the REST API.
	results   map[client.SchemaID]lookupResult
	textBytes int
	misses    map[string]*recentMisses // by subject
}

// AddFlag adds --registry to a command.
func (l *SchemaLookup) AddFlag(cmd *cobra.Command, o *session.Options) {
	l.source.strict = true
	l.source.flag(cmd, o)
}

// Registry returns the value of --registry. If it is empty, schemas come from client.SchemasTopic.
func (l *SchemaLookup) Registry() string { return l.source.client.urls }

type lookupResult struct {
	FoundSchema
	invalid error
	asked   time.Time
}

func (r lookupResult) exists() bool { return r.Schema != nil || r.invalid != nil }

// holdsFor reports whether a result is recent enough for a query. A missing schema may be registered at any moment, but
// only a restore changes an existing one.
func (r lookupResult) holdsFor(q SchemaQuery) bool {
	if r.asked.After(q.Fetched) {
		return true
	}
	return r.exists() && !q.Recheck && r.asked.After(q.Resumed) && q.Fetched.Sub(r.asked) < schemaMaxAge
}

// recentMisses has the unknown ids and GUIDs that the records of one subject have named within a missWindow.
type recentMisses struct {
	since time.Time
	ids   map[client.SchemaID]bool
	// rechecked has the ids of other subjects' schemas. They have a limit of their own, so that they hide no new schema.
	rechecked map[client.SchemaID]bool

	// Once there are too many, only the subject's own ids are looked up.
	own    map[int32]resolver.Identity // by version
	listed time.Time
}

// Schema returns the schema that a record names. It is missing only if the registry lacked it when the record arrived, or
// if it is of another subject and the records name very many unknown ids. Schema is safe for concurrent use.
func (l *SchemaLookup) Schema(ctx context.Context, cluster *client.Cluster, q SchemaQuery) (FoundSchema, error) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if l.Registry() == "" {
		return l.schemaInTopic(ctx, cluster, q)
	}

	found, err := l.schemaAtRegistry(ctx, q)
	if r, ok := errors.AsType[*resolver.Error](err); ok && (r.Status == http.StatusUnauthorized || r.Status == http.StatusForbidden) {
		err = fmt.Errorf("%w to schema %v: %w", ErrRegistryDenied, q.ID, err)
	}
	return found, err
}

func (l *SchemaLookup) schemaInTopic(ctx context.Context, cluster *client.Cluster, q SchemaQuery) (FoundSchema, error) {
	topic := &l.source.topic
	if !l.updated.After(q.Fetched) { // Even a known id may have another schema after a restore.
		began := time.Now()
		if err := cluster.SyncRegistry(ctx, topic, q.Broker); err != nil {
			return FoundSchema{}, err
		}
		l.updated = began
	}

	v := topic.Find(q.ID)
	if q.wantsLatest() {
		v = topic.Latest(catalog.Qualify("", q.ID.Subject))
	}
	if v == nil {
		return FoundSchema{}, nil
	}

	parsed, err := markInvalid(topic.Parse(v))
	found := FoundSchema{Schema: parsed}
	for _, same := range topic.ByID(catalog.ContextOf(v.Subject), v.ID) {
		_, name := catalog.Split(same.Subject)
		found.Subjects = append(found.Subjects, name)
	}
	return found, err
}

func (l *SchemaLookup) schemaAtRegistry(ctx context.Context, q SchemaQuery) (FoundSchema, error) {
	last := l.results[q.ID]
	if q.ID.ID < 0 || last.holdsFor(q) { // Some registries reject a request for a negative id.
		return last.FoundSchema, last.invalid
	}

	if l.results == nil || len(l.results) >= maxKnown || l.textBytes > maxLookupBytes {
		l.results = map[client.SchemaID]lookupResult{}
		l.misses = map[string]*recentMisses{}
		l.textBytes = 0
	}
	misses := l.misses[q.ID.Subject]
	if misses == nil || time.Since(misses.since) > missWindow {
		misses = &recentMisses{since: time.Now(), ids: map[client.SchemaID]bool{}, rechecked: map[client.SchemaID]bool{}}
		l.misses[q.ID.Subject] = misses
	}

	isNewID := !q.wantsLatest() && !last.exists() && !misses.ids[q.ID]
	if isNewID && len(misses.ids) >= freeMisses {
		isOwn, err := l.subjectHas(ctx, q, misses)
		if !isOwn {
			return FoundSchema{}, err
		}
	}

	if q.Recheck && len(misses.rechecked) < freeMisses {
		misses.rechecked[q.ID] = true
	}
	if q.Recheck && last.exists() && !misses.rechecked[q.ID] {
		isOwn, err := l.subjectHas(ctx, q, misses)
		if !isOwn {
			return last.FoundSchema, cmp.Or(err, last.invalid)
		}
	}

	result, err := l.askRegistry(ctx, q)
	if err != nil {
		return FoundSchema{}, err
	}
	l.results[q.ID] = result
	if !result.exists() {
		misses.ids[q.ID] = true
	}
	return result.FoundSchema, result.invalid
}

// subjectHas reports whether the query's subject has its id. That takes one request for each fetch, and one for each new version.
func (l *SchemaLookup) subjectHas(ctx context.Context, q SchemaQuery, misses *recentMisses) (bool, error) {
	if !misses.listed.After(q.Resumed) {
		misses.own = map[int32]resolver.Identity{}
	}
	if !misses.listed.After(q.Fetched) {
		began := time.Now()
		if err := l.source.api().AddVersions(ctx, q.ID.Subject, misses.own); err != nil {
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
func (l *SchemaLookup) askRegistry(ctx context.Context, q SchemaQuery) (result lookupResult, err error) {
	result.asked = time.Now()

	var v *catalog.Version
	if q.wantsLatest() {
		v, err = l.source.api().Latest(ctx, q.ID.Subject)
	} else {
		v, err = l.source.byID(ctx, q.ID)
	}
	if v == nil || err != nil {
		return result, err
	}

	if q.ID.ID > 0 {
		result.Subjects, err = l.source.api().Subjects(ctx, int64(q.ID.ID), v.Subject)
		if err != nil {
			return result, err
		}
	}

	imports, invalid, err := l.source.api().Imports(ctx, v)
	if err != nil {
		return result, err
	}
	if invalid != nil {
		_, result.invalid = markInvalid(nil, invalid)
		return result, nil
	}

	l.textBytes += len(v.Text)
	for _, imported := range imports {
		l.textBytes += len(imported.Text)
	}
	result.Schema, result.invalid = markInvalid(schema.ParseAs(v.Type(), v.Text, imports...))
	return result, nil
}

func markInvalid(s *schema.Schema, err error) (*schema.Schema, error) {
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrInvalidSchema, err)
	}
	return s, nil
}
