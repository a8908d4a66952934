package harness

import (
	"bytes"
	"os"
)

// Tail returns the end of the node's log.
func (n *Node) Tail() string {
	b, err := os.ReadFile(n.LogFile)
	if err != nil {
		return err.Error()
	}
	if len(b) > 4000 {
		b = b[len(b)-4000:]
	}
	return string(b)
}

// LogSize returns the size of the node's log in bytes, or 0 if there is no log.
func (n *Node) LogSize() int64 {
	info, err := os.Stat(n.LogFile)
	if err != nil {
		return 0
	}
	return info.Size()
}

// CountLogged counts how often a text occurs in the node's log after an earlier LogSize.
func (n *Node) CountLogged(from int64, text string) int {
	log, err := os.ReadFile(n.LogFile)
	if err != nil || int64(len(log)) < from {
		return 0
	}
	return bytes.Count(log[from:], []byte(text))
}
