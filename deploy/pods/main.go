// Command pods runs the pods of the chart as processes of one machine, and updates them as
// Kubernetes does: all start at once, and later each is replaced when the startup probe of the one
// before succeeds. It shows that the first start does not wait for itself, and that neither an
// update nor the loss of a volume loses anything.
//
// It needs root, and a machine of its own: it writes /etc/hosts and the files that pods mount
// (test/release/apart.sh).
package main

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"
)

// patience bounds every wait.
const patience = 3 * time.Minute

func main() {
	if len(os.Args) != 3 {
		fmt.Fprintln(os.Stderr, "usage: pods MANIFESTS SECRET, where SECRET is a directory with a file for each key")
		os.Exit(2)
	}
	if err := run(os.Args[1], os.Args[2]); err != nil {
		fmt.Fprintln(os.Stderr, "pods:", err)
		os.Exit(1)
	}
}

// pod is a pod of the set, with an address of its own.
type pod struct {
	name, ip string
	spec     corev1.Container
	env      []string
	log      bytes.Buffer
	process  *exec.Cmd
}

func run(manifests, secret string) error {
	text, err := os.ReadFile(manifests)
	if err != nil {
		return err
	}
	var set appsv1.StatefulSet
	var settings corev1.ConfigMap // with the keys of all ConfigMaps
	for doc := range strings.SplitSeq(string(text), "\n---\n") {
		switch {
		case strings.Contains(doc, "\nkind: StatefulSet\n"):
			err = yaml.Unmarshal([]byte(doc), &set)
		case strings.Contains(doc, "\nkind: ConfigMap\n"):
			err = yaml.Unmarshal([]byte(doc), &settings)
		}
		if err != nil {
			return err
		}
	}
	if err := mount(&set, &settings, secret); err != nil {
		return err
	}
	pods := make([]*pod, *set.Spec.Replicas)
	hosts := "127.0.0.1 localhost\n"
	for i := range pods {
		id := int(set.Spec.Ordinals.Start) + i
		pods[i] = newPod(&set, &settings, id)
		hosts += fmt.Sprintf("%s %s.%s.default.svc.cluster.local\n", pods[i].ip, pods[i].name, set.Spec.ServiceName)
	}
	if err := os.WriteFile("/etc/hosts", []byte(hosts), 0o644); err != nil {
		return err
	}
	if err = update(pods); err != nil {
		for _, p := range pods {
			err = fmt.Errorf("%w\n--- %s\n%s", err, p.name, p.log.Bytes())
		}
	}
	return err
}

// update starts the cluster, writes records, replaces every pod, and reads the records. The second
// pod gets an empty volume.
func update(pods []*pod) error {
	for _, p := range pods {
		if err := p.start(); err != nil {
			return err
		}
	}
	for _, p := range pods {
		if err := p.await(); err != nil {
			return err
		}
	}
	fmt.Printf("%d pods are ready\n", len(pods))
	if _, err := pods[0].run("42\n", "/usr/bin/chronik", "topic", "create", "numbers", "-p", "6"); err != nil {
		return err
	}
	for i, p := range slices.Backward(pods) {
		if _, err := p.run(strings.Repeat("42\n", 1000), "/usr/bin/chronik", "produce", "numbers"); err != nil {
			return err
		}
		if err := p.stop(); err != nil {
			return err
		}
		if len(pods) > 1 {
			other := pods[(i+1)%len(pods)]
			if _, err := other.run("", other.spec.StartupProbe.Exec.Command...); err == nil {
				return fmt.Errorf("%s is down, and the update would go on with %s", p.name, other.name)
			}
		}
		if i == 1 {
			if err := os.RemoveAll("/data/" + p.name); err != nil {
				return err
			}
		}
		if err := errors.Join(p.start(), p.await()); err != nil {
			return err
		}
		fmt.Printf("%s is replaced\n", p.name)
	}
	out, err := pods[0].run("", "/usr/bin/chronik", "consume", "numbers", "--until-end")
	if n := strings.Count(out, "42\n"); err == nil && n != 1000*len(pods) {
		err = fmt.Errorf("%d of %d records are left", n, 1000*len(pods))
	}
	for _, p := range pods {
		err = errors.Join(err, p.stop())
	}
	return err
}

// mount writes the files that the pods' volumes have. A volume of which each pod has a folder of
// its own is written whole: see newPod.
func mount(set *appsv1.StatefulSet, settings *corev1.ConfigMap, secret string) error {
	files := map[string][]byte{}
	for _, m := range set.Spec.Template.Spec.Containers[0].VolumeMounts {
		for _, v := range set.Spec.Template.Spec.Volumes {
			switch {
			case v.Name != m.Name:
			case v.ConfigMap != nil:
				for name, text := range settings.Data {
					files[filepath.Join(m.MountPath, name)] = []byte(text)
				}
			case v.Secret != nil:
				for _, item := range v.Secret.Items {
					name, ok := strings.CutPrefix(item.Path, m.SubPath)
					if !ok {
						continue
					}
					b, err := os.ReadFile(filepath.Join(secret, item.Key))
					if err != nil {
						return err
					}
					files[filepath.Join(m.MountPath, name)] = b
				}
			}
		}
	}
	for name, b := range files {
		if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
			return err
		}
		if err := os.WriteFile(name, b, 0o600); err != nil {
			return err
		}
	}
	return nil
}

func newPod(set *appsv1.StatefulSet, settings *corev1.ConfigMap, id int) *pod {
	p := &pod{name: fmt.Sprintf("%s-%d", set.Name, id), ip: fmt.Sprintf("127.0.0.%d", id+1), spec: set.Spec.Template.Spec.Containers[0]}
	fields := map[string]string{
		"metadata.name": p.name,
		"metadata.labels['apps.kubernetes.io/pod-index']": strconv.Itoa(id),
		"metadata.labels['topology.kubernetes.io/zone']":  "zone-" + strconv.Itoa(id),
	}
	// The image sets the first three.
	p.env = []string{"CHRONIK_KAFKA_ADDR=" + net.JoinHostPort(p.ip, "9092"), "CHRONIK_ADMIN_ADDR=" + net.JoinHostPort(p.ip, "9644"), "CHRONIK_DATA_DIR=/data/" + p.name}
	for _, e := range p.spec.Env {
		value := strings.ReplaceAll(e.Value, "$(POD_NAME)", p.name)
		if from := e.ValueFrom; from != nil && from.ConfigMapKeyRef != nil {
			value = settings.Data[from.ConfigMapKeyRef.Key]
		} else if from != nil {
			value = fields[from.FieldRef.FieldPath]
		}
		for _, m := range p.spec.VolumeMounts {
			if m.SubPathExpr != "" && value == m.MountPath {
				value = filepath.Join(value, p.name)
			}
		}
		p.env = append(p.env, e.Name+"="+strings.ReplaceAll(value, "0.0.0.0", p.ip))
	}
	return p
}

func (p *pod) start() error {
	p.process = exec.Command("/usr/bin/chronik-server", p.spec.Args...)
	p.process.Env, p.process.Stdout, p.process.Stderr = p.env, &p.log, &p.log
	return p.process.Start()
}

func (p *pod) stop() error {
	if err := p.process.Process.Signal(syscall.SIGTERM); err != nil {
		return err
	}
	if err := p.process.Wait(); err != nil {
		return fmt.Errorf("%s did not stop in order: %w", p.name, err)
	}
	return nil
}

// await waits until the startup probe succeeds. Then the pod must be ready.
func (p *pod) await() error {
	for end := time.Now().Add(patience); ; {
		_, err := p.run("", p.spec.StartupProbe.Exec.Command...)
		if err == nil {
			break
		}
		if time.Now().After(end) {
			return fmt.Errorf("%s: the startup probe fails: %w", p.name, err)
		}
	}
	res, err := http.Get("http://" + net.JoinHostPort(p.ip, "9644") + p.spec.ReadinessProbe.HTTPGet.Path)
	if err != nil {
		return err
	}
	res.Body.Close()
	if res.StatusCode != http.StatusOK {
		return fmt.Errorf("%s is not ready after its startup probe: %s", p.name, res.Status)
	}
	return nil
}

// run runs a command in the pod.
func (p *pod) run(input string, command ...string) (string, error) {
	cmd := exec.Command(command[0], command[1:]...)
	var errs bytes.Buffer
	cmd.Env, cmd.Stdin, cmd.Stderr = p.env, strings.NewReader(input), &errs
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w: %s", strings.Join(command, " "), err, errs.Bytes())
	}
	return string(out), nil
}
