package registry

import (
	"errors"
	"fmt"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/schema"
	"github.com/chronik-go/chronik/internal/schema/catalog"
)

// A parser may take a hundred times the memory of its text. So requests take turns, and small schemas
// never wait for large ones. Each request starts with a small parser. If it meets a large schema, it
// begins again and waits for the only large one. A user has at most one parser of each size.
const (
	smallParsers = 2
	// smallMemory is the most that schema.Memory may estimate for a small parser, in bytes.
	smallMemory = 4 << 20
	// parseTimeout bounds the wait for a parser and the work with it. It ends before the attempt does,
	// so that the client's node learns the reason.
	parseTimeout = attemptTimeout - time.Second
)

var (
	errLarge = errors.New("the request needs the large parser")
	errBusy  = errors.New("the registry is busy")
	// errUnreadable says that a stored version can't be parsed. Another registry may have accepted it.
	errUnreadable = errors.New("can't be read")
)

// withParser calls f when it is the request's turn to parse. A panic in a parsing library refuses the
// request.
func (l *leader) withParser(f func() error) (err error) {
	r := l.registry
	turns := &r.smallParsers
	if l.large {
		turns = &r.largeParser
	}
	ctx, cancel := clock.WithTimeout(l.ctx, r.cfg.Clock, l.parseUntil.Sub(r.cfg.Clock.Now()))
	defer cancel()
	end, err := turns.Take(ctx, l.may.User())
	if err != nil {
		return fmt.Errorf("%w with the schemas of other requests: try again", errBusy)
	}
	defer func() {
		l.parser = schema.Parser{} // This frees the imports.
		end()
		if cause := recover(); cause != nil {
			err = refuse(badSchema, "Invalid schema: %.2000v", cause)
		}
	}()
	return f()
}

// mayParse returns nil if the request, which has a parser, has the time and the memory for a schema.
func (l *leader) mayParse(v *catalog.Version, imports []schema.Import, budget config.Budget) error {
	cfg := &l.registry.cfg
	if l.ctx.Err() != nil || cfg.Clock.Now().After(l.parseUntil) {
		return fmt.Errorf("%w with the schemas of this request: try again, or delete old versions of the subject", errBusy)
	}
	return checkMemory(schema.Memory(v.Type(), v.Text, imports...), cfg.MemoryLimit, budget, l.large)
}

// mayParse is leader.mayParse for a text of the candidate. If a version of the subject already exceeds the budget
// for new schemas, the text gets the larger one for stored schemas, so that producers can still look that version up. Only
// an earlier release, a larger node or an administrator can have stored such a version.
func (n *candidate) mayParse(text string) error {
	l := n.call.leader
	posted := &catalog.Version{SchemaType: n.version.SchemaType, Text: text}
	refusal := l.mayParse(posted, n.imports, config.NewSchemaBudget)
	if !isRefusal(refusal) {
		return refusal
	}
	for _, v := range n.versions {
		var imports []schema.Import
		if err := l.peek(func(s *state) { imports, _ = s.catalog.Imports(v) }); err != nil {
			return err
		}
		switch err := l.mayParse(v, imports, config.NewSchemaBudget); {
		case isRefusal(err):
			return l.mayParse(posted, n.imports, config.StoredSchemaBudget)
		case err != nil:
			return err
		}
	}
	return refusal
}

// checkMemory returns nil if a parser may use need bytes. limit is the node's memory, or 0 for no limit.
// It returns errLarge if the request must start again with the large parser.
func checkMemory(need, limit int64, budget config.Budget, large bool) error {
	switch {
	case limit > 0 && need > budget.Size(limit):
		return refuse(tooLarge, "parsing a schema of this subject with its imports takes about %d MiB: "+
			"make it smaller, or give the nodes a --memory-limit of %d MiB", need>>20, budget.MemoryFor(need)>>20+1)
	case need > smallMemory && !large:
		return errLarge
	}
	return nil
}

// parseStored parses a version of the catalog. The error matches errUnreadable if the version is not
// valid.
func (l *leader) parseStored(v *catalog.Version) (*schema.Schema, error) {
	var imports []schema.Import
	var invalid error
	if err := l.peek(func(s *state) { imports, invalid = s.catalog.Imports(v) }); err != nil {
		return nil, err
	}
	if err := l.mayParse(v, imports, config.StoredSchemaBudget); err != nil {
		return nil, err
	}
	var parsed *schema.Schema
	if invalid == nil {
		parsed, invalid = l.parser.Parse(v.Type(), v.Text, imports...)
	}
	if invalid != nil {
		return nil, fmt.Errorf("the stored version %d %w: %.2000v", v.Version, errUnreadable, invalid)
	}
	return parsed, nil
}
