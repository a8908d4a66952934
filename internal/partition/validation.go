package partition

import "github.com/chronik-go/chronik/internal/storage/record"

// ValidationResult is the result of validating a batch before it reaches its partition.
type ValidationResult struct {
	// Faults, if there are any, cause the batch to be rejected with ErrInvalidRecord. The retry of
	// a stored batch still succeeds, because its producer would otherwise consider stored records
	// lost.
	Faults []RecordError
	// Surveyed saves the partition from reading the records again. It may be nil.
	Surveyed *record.Surveyed
}
