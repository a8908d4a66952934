package kubernetes

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// patience bounds each command and each wait.
const patience = 10 * time.Minute

// These begin the commands that most tests use.
const (
	install = "helm install orders $CHART "
	upgrade = "helm upgrade orders $CHART --reuse-values "
	inPod   = "kubectl exec -i orders-chronik-2 -c chronik -- chronik "
)

// release is an operator's shell, with a namespace for the Helm release "orders".
type release struct {
	*testing.T
	namespace, dir string
	env            []string
	written        int // the records in the topic "numbers"
}

func newRelease(t *testing.T) *release {
	if os.Getenv("PLANE_DIR") == "" {
		t.Skip("make suite NAME=kubernetes runs this test")
	}
	t.Parallel()
	chart, err := filepath.Abs("../../../deploy/helm/chronik")
	if err != nil {
		t.Fatal(err)
	}
	r := &release{T: t, namespace: "n" + strings.ToLower(rand.Text()[:6]), dir: t.TempDir()}
	r.file("context", "{apiVersion: v1, kind: Config, contexts: [{name: plane, context: {cluster: plane, user: plane, namespace: "+r.namespace+"}}]}")
	r.env = append(os.Environ(), "CHART="+chart, "NS="+r.namespace, "KUBECONFIG="+r.dir+"/context:"+os.Getenv("KUBECONFIG"))
	r.must("kubectl create namespace $NS; kubectl label namespace $NS pod-security.kubernetes.io/enforce=restricted")
	t.Cleanup(func() {
		if t.Failed() {
			out, _ := r.run("kubectl get pods,jobs,pvc; tail -n 6 $PLANE_DIR/logs/$NS.* | cut -c 1-300")
			t.Log(out)
		}
		r.must("kubectl delete statefulsets,jobs,pods --all --force; kubectl delete namespace $NS --wait=false")
	})
	return r
}

func (r *release) file(name, content string) {
	r.Helper()
	if err := os.WriteFile(filepath.Join(r.dir, name), []byte("---\n"+content), 0o600); err != nil {
		r.Fatal(err)
	}
}

func (r *release) run(script string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	cmd := exec.CommandContext(ctx, "bash", "-euo", "pipefail", "-c", script)
	cmd.Dir = r.dir
	cmd.Env = r.env
	cmd.WaitDelay = time.Minute
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// must runs a script that must succeed and print some texts.
func (r *release) must(script string, texts ...string) string {
	r.Helper()
	return r.expect(true, script, texts)
}

// refused runs a script that must fail and print some texts.
func (r *release) refused(script string, texts ...string) string {
	r.Helper()
	return r.expect(false, script, texts)
}

func (r *release) expect(success bool, script string, texts []string) string {
	r.Helper()
	r.Logf("%s %.110q", time.Now().Format(time.TimeOnly), script)
	out, err := r.run(script)
	if success != (err == nil) {
		r.Fatalf("%s\nended with the error %v:\n%s", script, err, out)
	}
	for _, text := range texts {
		if !strings.Contains(out, text) {
			r.Fatalf("%s\ndid not print %q:\n%s", script, text, out)
		}
	}
	return out
}

// follow runs the commands that a refusal advises.
func (r *release) follow(advice string) {
	r.Helper()
	for _, command := range regexp.MustCompile(`kubectl [^()\n]+`).FindAllString(advice, -1) {
		r.must(command)
	}
}

// eventually repeats a script until it succeeds.
func (r *release) eventually(script string) {
	r.Helper()
	r.Logf("%s until %.110q", time.Now().Format(time.TimeOnly), script)
	poll.Every(3*time.Second).For(patience).NoError(r.T, func() error {
		if out, err := r.run(script); err != nil {
			return fmt.Errorf("%s\nstill fails: %w\n%s", script, err, out)
		}
		return nil
	})
}

// ready waits until all pods are up to date and ready.
func (r *release) ready() {
	r.Helper()
	r.must("kubectl rollout status statefulset/orders-chronik")
}

// undisturbed fails if one of the first three pods is told to stop during some steps.
func (r *release) undisturbed(steps func()) {
	r.Helper()
	const identities = "kubectl get pod orders-chronik-{1,2,3} -o jsonpath='{..metadata.uid}{..deletionTimestamp}'"
	before := r.must(identities)
	steps()
	if after := r.must(identities); after != before {
		r.Fatalf("the pods were %s, and are %s", before, after)
	}
}

// works writes further records, and reads all that were ever written.
func (r *release) works() {
	r.Helper()
	if r.written == 0 {
		r.must(inPod + "topic create numbers -p 6 --timeout 2m")
	}
	r.must(fmt.Sprintf("seq %d %d | %s produce numbers --timeout 2m", r.written+1, r.written+100, inPod))
	r.written += 100
	r.must(fmt.Sprintf("%s consume numbers --until-end --timeout 2m | sort -n | diff - <(seq %d)", inPod, r.written))
}

// manual returns a block of code below a heading of docs/kubernetes.md, adapted to this release.
func (r *release) manual(heading string, block int) string {
	r.Helper()
	page, err := os.ReadFile("../../../docs/kubernetes.md")
	_, section, found := strings.Cut(string(page), "# "+heading+"\n")
	if !found {
		r.Fatalf("the manual has no heading %q: %v", heading, err)
	}
	_, code, _ := strings.Cut(strings.Split(section, "```")[2*block+1], "\n")
	return strings.NewReplacer("dist/chronik-chart.tgz", "$CHART", "IMAGE", "chronik:latest", "default.svc", r.namespace+".svc",
		"example.com", r.namespace+".test").Replace(code)
}
