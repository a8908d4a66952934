package resolver

import (
	"context"
	"errors"
	"net/http"
	"slices"

	"github.com/chronik-go/chronik/internal/schema/catalog"
)

// A record does not name the schema context of its schema. The lookups of this file search the contexts, and set the
// version's Subject, so that Imports resolves its references in the right one.

// FindID returns the schema with an id in the first context that has it under the subject, or else in the default
// context.
func (r Resolver) FindID(ctx context.Context, id int64, subject string) (*catalog.Version, error) {
	prefix, err := r.firstContext(ctx, func(prefix string) (bool, error) {
		var subjects []string
		err := r.Get(ctx, subjectsPath(id, prefix+subject), &subjects)
		return slices.Contains(subjects, prefix+subject), err
	})
	if err != nil {
		return nil, err
	}

	v, err := r.ByID(ctx, id, prefix+subject)
	if v != nil {
		v.Subject = prefix + subject
	}
	return v, err
}

// FindGUID returns the schema with a GUID. It searches the contexts only if the schema has references.
func (r Resolver) FindGUID(ctx context.Context, guid string) (*catalog.Version, error) {
	v, err := r.ByGUID(ctx, guid)
	if err != nil || v == nil || len(v.References) == 0 {
		return v, err
	}

	v.Subject, err = r.firstContext(ctx, func(prefix string) (bool, error) {
		other, err := r.ByID(ctx, int64(v.ID), prefix)
		return other != nil && other.GUID == v.GUID, err
	})
	return v, err
}

// firstContext returns the subject prefix of the first context for which has reports true, or else that of the default
// context. A registry may not support contexts, or may hide some.
func (r Resolver) firstContext(ctx context.Context, has func(prefix string) (bool, error)) (string, error) {
	var names []string
	if err := r.Get(ctx, "/contexts", &names); isFailure(err) || slices.Equal(names, []string{"."}) {
		return "", err
	}

	for _, name := range names {
		prefix := catalog.ContextOf(":" + name)
		if ok, err := has(prefix); ok || isFailure(err) {
			return prefix, err
		}
	}
	return "", nil
}

// isFailure reports whether a request got no response, or a server error.
func isFailure(err error) bool {
	e, responded := errors.AsType[*Error](err)
	return err != nil && (!responded || e.Status >= http.StatusInternalServerError)
}
