// Package audit tests that each event which an API, an admin tag or an HTTP route declares is logged once, with the user
// and the client's address. Its clusters run in the test's process.
package audit
