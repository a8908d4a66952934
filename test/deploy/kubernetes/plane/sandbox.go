//go:build linux

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
)

// These repeat the configuration of the image in deploy/release.
const (
	imageUser       = 65532
	imageEntrypoint = "/usr/bin/chronik-server"
)

var imageVariables = map[string]string{
	"PATH": "/usr/bin", "CHRONIK_DATA_DIR": "/data", "CHRONIK_KAFKA_ADDR": "0.0.0.0:9092",
	"CHRONIK_ADVERTISED_KAFKA_ADDR": "localhost:9092", "CHRONIK_ADMIN_ADDR": "0.0.0.0:9644", "CHRONIK_METRICS_ACCESS": "local",
}

// sandbox is the root directory and the environment for one run of a container.
type sandbox struct {
	container
	pod       *runningPod
	root      string
	variables map[string]string
}

func newSandbox(p *runningPod, c container) (*sandbox, error) {
	s := &sandbox{container: c, pod: p, root: filepath.Join(p.dir(), "roots", c.Name)}
	volumes, err := p.fillVolumes()
	if err != nil {
		return nil, err
	}
	if err := s.readVariables(); err != nil {
		return nil, err
	}
	program := p.kubelet.images[c.Image]
	err = errors.Join(
		writeFile(s.root+"/etc/resolv.conf", resolvConf(p.Metadata.Namespace)),
		writeFile(s.root+"/etc/hosts", []byte("127.0.0.1 localhost\n")),
		bind(s.root, s.root), // so that one call unmounts everything below
		bind("/proc", s.root+"/proc"),
		bind(program, s.root+"/usr/bin/chronik"),
		bind(program, s.root+imageEntrypoint))
	for _, m := range c.VolumeMounts {
		err = errors.Join(err, bind(filepath.Join(volumes[m.Name], m.SubPath, s.expand(m.SubPathExpr)), s.root+m.MountPath))
	}
	if err != nil {
		s.close()
		return nil, err
	}
	return s, nil
}

func (s *sandbox) close() {
	s.pod.note(os.NewSyscallError("umount", syscall.Unmount(s.root, syscall.MNT_DETACH)))
}

func (s *sandbox) readVariables() (err error) {
	s.variables = map[string]string{"KUBERNETES_SERVICE_HOST": gateway, "KUBERNETES_SERVICE_PORT": apiPort}
	s.variables["HOME"] = "/" // Runtimes set this for a user that the image does not know.
	if s.pod.Spec.SecurityContext.RunAsUser == imageUser {
		s.variables["HOME"] = "/data"
	}

	for _, from := range s.EnvFrom {
		data, err := s.pod.read("secrets", &from.SecretRef)
		if err != nil {
			return err
		}
		maps.Copy(s.variables, data)
	}
	for _, v := range s.Env {
		switch from := v.ValueFrom; {
		case from.FieldRef != nil:
			s.variables[v.Name] = s.pod.field(from.FieldRef.FieldPath)
		case from.SecretKeyRef != nil:
			s.variables[v.Name], err = s.pod.readKey("secrets", from.SecretKeyRef)
		case from.ConfigMapKeyRef != nil:
			s.variables[v.Name], err = s.pod.readKey("configmaps", from.ConfigMapKeyRef)
		default:
			s.variables[v.Name] = s.expand(v.Value)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// field returns a value of the downward API.
func (p *runningPod) field(path string) string {
	if label, ok := strings.CutPrefix(path, "metadata.labels['"); ok {
		return p.Metadata.Labels[strings.TrimSuffix(label, "']")]
	}
	return map[string]string{"metadata.name": p.Metadata.Name, "metadata.namespace": p.Metadata.Namespace,
		"spec.nodeName": p.Spec.NodeName, "status.podIP": p.ip}[path]
}

var variableReference = regexp.MustCompile(`\$\(\w+\)`)

// expand replaces each $(NAME) whose variable is known.
func (s *sandbox) expand(text string) string {
	return variableReference.ReplaceAllStringFunc(text, func(match string) string {
		if value, ok := s.variables[strings.Trim(match, "$()")]; ok {
			return value
		}
		return match
	})
}

func (s *sandbox) commandLine() (words []string) {
	if len(s.Command) == 0 {
		words = []string{imageEntrypoint}
	}
	for _, word := range slices.Concat(s.Command, s.Args) {
		words = append(words, s.expand(word))
	}
	return words
}

// command returns a command that runs in the container, and is killed when ctx ends.
func (s *sandbox) command(ctx context.Context, words []string) *exec.Cmd {
	ids := s.pod.Spec.SecurityContext
	enter := []string{"--net", fmt.Sprint("--target=", s.pod.network), "--", "/usr/sbin/chroot",
		fmt.Sprintf("--userspec=+%d:+%d", ids.RunAsUser, ids.RunAsGroup), fmt.Sprintf("--groups=+%d", cmp.Or(ids.FSGroup, ids.RunAsGroup)), s.root}
	cmd := exec.CommandContext(ctx, "nsenter", append(enter, words...)...)
	for _, variables := range []map[string]string{imageVariables, s.variables} {
		for name, value := range variables {
			cmd.Env = append(cmd.Env, name+"="+value)
		}
	}
	return cmd
}
