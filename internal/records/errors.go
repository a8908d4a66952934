package records

import "errors"

var (
	// ErrInvalidSchema matches the error for a schema that can't be parsed. Waiting does not fix it.
	ErrInvalidSchema = errors.New("the schema is not valid")
	// ErrUnavailable means that a lookup may succeed later.
	ErrUnavailable = errors.New("the schema registry is unavailable")
	// ErrMisfit means that the serializer of the chosen format can't have written the data.
	ErrMisfit = errors.New("it does not fit the format")
)

// Invalid marks why a schema can't be parsed as ErrInvalidSchema, without a change of the text. It returns nil for nil.
func Invalid(why error) error {
	if why == nil {
		return nil
	}
	return invalidError{why}
}

type invalidError struct{ error }

func (e invalidError) Unwrap() []error { return []error{ErrInvalidSchema, e.error} }

// UnknownSchemaError means that data seems to name a schema which the registry lacks.
type UnknownSchemaError struct{ ID SchemaID }

func (e *UnknownSchemaError) Error() string { return "the registry has no schema " + e.ID.String() }

// MismatchError means that data can't be decoded with its schema.
type MismatchError struct {
	ID  SchemaID
	Why error
}

func (e *MismatchError) Error() string { return e.Why.Error() }
