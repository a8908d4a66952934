// Package kubernetes tests the Helm chart with helm and kubectl, against a real control plane (see ./plane).
// Where docs/kubernetes.md has commands or values, the tests take them from there. Each test has a
// namespace of its own, which enforces the restricted Pod Security Standard.
//
// "make suite NAME=kubernetes" runs them. "bash test/deploy/kubernetes/run.sh up" starts the control plane alone.
package kubernetes
