package transport

import "testing"

func TestTheRefusalOfAnOldPeerGetsTheRightAdvice(t *testing.T) {
	const of070 = "node 1 speaks peer protocol 8 to 8, node 2 speaks 2 to 7: upgrade the older one"
	const ofLater = "node 1 speaks peer protocol 8 to 8, node 2 speaks 9 to 12: upgrade the older one"
	for refusal, want := range map[string]string{of070: tooOld(2, 1), ofLater: ofLater} {
		if got := reasonOf(refusal, 2, 1); got != want {
			t.Errorf("%q becomes %q", refusal, got)
		}
	}
}
