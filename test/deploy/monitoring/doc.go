// Package monitoring checks the alert rules and the dashboard of deploy/monitoring with a real
// Prometheus and real servers. `make suite NAME=monitoring` runs it. Its files are for Linux, because it fills
// a disk that it has mounted.
package monitoring
