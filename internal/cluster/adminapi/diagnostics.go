package adminapi

import "time"

// The files that a node contributes to a debug bundle.
const (
	VersionFile    = "version.json"
	SettingsFile   = "settings.txt"
	LogFile        = "log.txt"
	GoroutinesFile = "goroutines.txt"
	HeapFile       = "heap.pprof"
	CPUFile        = "cpu.pprof"
	MetricsFile    = "metrics.txt"
)

// MaxCPUProfile bounds the duration of a CPU profile.
const MaxCPUProfile = time.Minute

// DiagnosticsQuery asks for one file of a node. Any node accepts it, and forwards it if necessary.
type DiagnosticsQuery struct {
	Node int32 `json:"node"`
	// File is empty to ask only for the list of nodes.
	File string `json:"file,omitempty"`
	// ProfileMs is the duration of the profile in CPUFile.
	ProfileMs int32 `json:"profile_ms,omitempty"`
}

// Diagnostics is the response to a DiagnosticsQuery.
type Diagnostics struct {
	// Nodes has all nodes of the cluster, in proxy mode too.
	Nodes   []int32 `json:"nodes,omitempty"`
	Content []byte  `json:"content,omitempty"`
	Error   string  `json:"error,omitempty"`
	// Denied says that the reason for Error is a missing permission.
	Denied bool `json:"denied,omitempty"`
}
