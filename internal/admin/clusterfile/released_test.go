package clusterfile

import "testing"

// 0.7.0 stores any assignor name, and chronik export writes it. One such line must not stop chronik apply.
func TestAFileWithAnAssignorNameFromAnEarlierReleaseIsRead(t *testing.T) {
	const text = "groups:\n  - name: app\n    configs:\n      streams.assignor.name: highly_available\n"
	if _, err := Parse([]Source{{Path: "cluster.yaml", Text: []byte(text)}}, Secrets{}); err != nil {
		t.Error(err)
	}
}
