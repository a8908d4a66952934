// Package defaults fills in default values for the limits that a configuration leaves unset.
package defaults

import "cmp"

// Set gives a limit its default unless it is positive.
func Set[T cmp.Ordered](limit *T, value T) {
	var zero T
	if *limit <= zero {
		*limit = value
	}
}
