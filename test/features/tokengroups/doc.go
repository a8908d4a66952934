// Package tokengroups tests that the groups in tokens allow and deny on every port, and only until the token expires. Its
// clusters run in the test's process.
package tokengroups
