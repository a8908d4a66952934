// Command manifests reads Kubernetes manifests from its standard input, and fails if one has a
// field that Kubernetes does not know. helm lint does not notice that, and a cluster would ignore
// the field.
package main

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	policyv1 "k8s.io/api/policy/v1"
	"k8s.io/apimachinery/pkg/util/yaml"
	strict "sigs.k8s.io/yaml"
)

func main() {
	n, err := check(os.Stdin)
	if err != nil {
		fmt.Fprintln(os.Stderr, "manifests:", err)
		os.Exit(1)
	}
	fmt.Printf("%d manifests\n", n)
}

// check returns how many manifests there are.
func check(r io.Reader) (n int, err error) {
	for docs := yaml.NewYAMLReader(bufio.NewReader(r)); ; {
		doc, err := docs.Read()
		if errors.Is(err, io.EOF) {
			if n == 0 {
				return 0, errors.New("there are none")
			}
			return n, nil
		}
		if err != nil {
			return n, err
		}
		var head struct {
			APIVersion, Kind string
		}
		if err := strict.Unmarshal(doc, &head); err != nil {
			return n, err
		}
		var object any
		switch head.APIVersion + " " + head.Kind {
		case " ":
			continue // nothing but comments
		case "v1 Service":
			object = &corev1.Service{}
		case "v1 Secret":
			object = &corev1.Secret{}
		case "v1 ConfigMap":
			object = &corev1.ConfigMap{}
		case "apps/v1 Deployment":
			object = &appsv1.Deployment{}
		case "apps/v1 StatefulSet":
			object = &appsv1.StatefulSet{}
		case "batch/v1 Job":
			object = &batchv1.Job{}
		case "networking.k8s.io/v1 NetworkPolicy":
			object = &networkingv1.NetworkPolicy{}
		case "policy/v1 PodDisruptionBudget":
			object = &policyv1.PodDisruptionBudget{}
		case "monitoring.coreos.com/v1 PodMonitor", "monitoring.coreos.com/v1 PrometheusRule":
			n++ // belongs to the Prometheus operator, whose types are not here
			continue
		default:
			return n, fmt.Errorf("%s %s: add its type to this program", head.APIVersion, head.Kind)
		}
		if err := strict.UnmarshalStrict(doc, object); err != nil {
			return n, fmt.Errorf("%s: %w", head.Kind, err)
		}
		n++
	}
}
