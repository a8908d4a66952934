// Package resolver looks schemas up through the REST API of a schema registry: by subject, id or GUID, and with their
// references. The caller supplies the transport, and caches the results as its use requires.
package resolver

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"

	"github.com/chronik-go/chronik/internal/schema"
	"github.com/chronik-go/chronik/internal/schema/catalog"
)

// Transport sends a GET request for a path with its query, and decodes the JSON response into result. It returns an
// *Error for an error response that the Resolver may interpret. The Resolver passes all other errors on.
type Transport func(ctx context.Context, path string, result any) error

// Error is an error response of a registry.
type Error struct {
	Status  int    `json:"-"` // of HTTP
	Code    int    `json:"error_code"`
	Message string `json:"message"`
}

func (e *Error) Error() string { return fmt.Sprintf("%s (error %d)", e.Message, e.Code) }

// IsNotFound reports whether err is an *Error with the status 404.
func IsNotFound(err error) bool {
	e, ok := errors.AsType[*Error](err)
	return ok && e.Status == http.StatusNotFound
}

// SubjectPath returns the path of a subject in the REST API.
func SubjectPath(subject string) string { return "/subjects/" + url.PathEscape(subject) }

func versionPath(subject string, version int32) string {
	return fmt.Sprintf("%s/versions/%d?deleted=true", SubjectPath(subject), version)
}

func subjectsPath(id int64, subject string) string {
	return fmt.Sprintf("/schemas/ids/%d/subjects?deleted=true&subject=%s", id, url.QueryEscape(subject))
}

// Resolver looks up schemas. Its lookups return a nil version if the registry lacks the schema. It has no state, so it
// is safe for concurrent use if its transport is.
type Resolver struct {
	Get Transport
	// Strict takes only a registry's own error codes, such as 40403, for a missing schema. A wrong path gets the status
	// 404 too.
	Strict bool
}

// version requests a path whose response has the fields of a schema version.
func (r Resolver) version(ctx context.Context, path string) (*catalog.Version, error) {
	var v *catalog.Version
	err := r.Get(ctx, path, &v)
	if !IsNotFound(err) {
		return v, err
	}

	if e, _ := errors.AsType[*Error](err); r.Strict && e.Code/100 != http.StatusNotFound {
		return nil, fmt.Errorf("the server does not know the path %s: %w: check --registry", path, err)
	}
	return nil, nil
}

// Latest returns the latest version of a subject.
func (r Resolver) Latest(ctx context.Context, subject string) (*catalog.Version, error) {
	return r.version(ctx, SubjectPath(subject)+"/versions/latest")
}

// ByID returns the schema with an id, with one request. The subject selects the schema context.
func (r Resolver) ByID(ctx context.Context, id int64, subject string) (*catalog.Version, error) {
	return r.version(ctx, fmt.Sprintf("/schemas/ids/%d?subject=%s", id, url.QueryEscape(subject)))
}

// ByGUID returns the schema with a GUID, with one request. The response does not say in which schema context its
// references are.
func (r Resolver) ByGUID(ctx context.Context, guid string) (*catalog.Version, error) {
	return r.version(ctx, "/schemas/guids/"+guid)
}

// Imports returns the schemas that v refers to, directly or not. err is the error of a request, and invalid says that
// the references themselves are wrong. At most one of them is set.
func (r Resolver) Imports(ctx context.Context, v *catalog.Version) (imports []schema.Import, invalid, err error) {
	imports, invalid = catalog.Imports(v, func(subject string, version int32) (imported *catalog.Version, _ error) {
		imported, err = r.version(ctx, versionPath(subject, version))
		return imported, err
	})
	if err != nil {
		return nil, nil, err
	}
	return imports, invalid, nil
}

// Subjects returns the subjects that have a schema id, without their contexts. The given subject selects the context.
// The result is empty if the registry does not offer the list.
func (r Resolver) Subjects(ctx context.Context, id int64, subject string) ([]string, error) {
	var subjects []string
	if err := r.getIfOffered(ctx, subjectsPath(id, subject), &subjects); err != nil {
		return nil, err
	}

	for i, qualified := range subjects {
		_, subjects[i] = catalog.Split(qualified)
	}
	return subjects, nil
}

// Identity has both of the ways in which a record can name a schema.
type Identity struct {
	ID   int32
	GUID string
}

// AddVersions adds to known the versions of a subject that it lacks, including soft-deleted ones. That takes one
// request, and one more for each new version. A version that the registry hides gets a zero Identity.
func (r Resolver) AddVersions(ctx context.Context, subject string, known map[int32]Identity) error {
	var versions []int32
	if err := r.getIfOffered(ctx, SubjectPath(subject)+"/versions?deleted=true", &versions); err != nil {
		return err
	}

	for _, version := range versions {
		if _, ok := known[version]; ok {
			continue
		}
		var v catalog.Version
		if err := r.getIfOffered(ctx, versionPath(subject, version), &v); err != nil {
			return err
		}
		known[version] = Identity{ID: v.ID, GUID: v.GUID}
	}
	return nil
}

// getIfOffered leaves result unchanged if the registry lacks the path, or hides it from the user.
func (r Resolver) getIfOffered(ctx context.Context, path string, result any) error {
	err := r.Get(ctx, path, result)
	if e, ok := errors.AsType[*Error](err); ok && e.Status/100 == 4 && e.Status != http.StatusTooManyRequests {
		return nil
	}
	return err
}
