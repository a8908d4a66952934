package inputs

import (
	"crypto/rand"
	"os"
	"strings"
	"testing"
)

func TestAnEndlessInputIsRejected(t *testing.T) {
	if _, err := Read("random", rand.Reader, 1<<20); err == nil || !strings.Contains(err.Error(), "random has more than 1 MiB") {
		t.Errorf("the error is %v", err)
	}
	if got, err := Read("text", strings.NewReader("1234"), 4); string(got) != "1234" || err != nil {
		t.Errorf("an input at the limit gives %q, %v", got, err)
	}
}

func TestAFileThatIsReadAgainMustBeRegular(t *testing.T) {
	if _, err := ReadRegular(os.DevNull); err == nil || !strings.Contains(err.Error(), "not a regular file") {
		t.Errorf("the error is %v", err)
	}
}
