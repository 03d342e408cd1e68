package main

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/spf13/pflag"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/util/json"
	kubeyaml "sigs.k8s.io/yaml"

	releasev1 "helm.sh/helm/v4/pkg/release/v1"
)

// KeptValue is what a rollback applies and records instead of a field that Kubernetes does not let return. The operator
// finds them: see policy/plans/one_way.py.
type keptValue struct {
	Group string `json:"group"`
	Kind  string `json:"kind"`
	Name  string `json:"name"`
	// Namespace is as in the manifest, so it may be empty.
	Namespace string   `json:"namespace"`
	Path      []string `json:"path"`
	// Value is nil for a field that is left out.
	Value any `json:"value"`
}

type keptValues []keptValue

// KeepFlag adds --keep, which the helm program does not have.
func keepFlag(flags *pflag.FlagSet) *keptValues { return valuesOfFlag(flags, "keep") }

func valuesOfFlag(flags *pflag.FlagSet, name string) *keptValues {
	var kept keptValues
	flags.Func(name, "", func(text string) error {
		kept = append(kept, keptValue{})
		return json.Unmarshal([]byte(text), &kept[len(kept)-1])
	})
	return &kept
}

// InRevision puts the values into the manifest of a revision that is not stored yet. Other objects keep their text.
func (k *keptValues) inRevision(revision *releasev1.Release) error {
	if len(*k) == 0 {
		return nil
	}
	documents := documentStart.Split(revision.Manifest, -1)
	for index, document := range documents {
		objects, err := parseObjects(document)
		if err != nil {
			return err
		}
		changed := false
		texts := make([]string, len(objects))
		for number, content := range objects {
			object := &unstructured.Unstructured{Object: content}
			has, err := k.inObject(object, revision.Namespace)
			if err != nil {
				return err
			}
			text, err := kubeyaml.Marshal(content)
			if err != nil {
				return err
			}
			changed, texts[number] = changed || has, "\n"+string(text)
		}
		if changed {
			documents[index] = strings.Join(texts, "---")
		}
	}
	revision.Manifest = strings.Join(documents, "---")
	return nil
}

// InUpgrade also puts them into the objects that Helm has already built from the manifest.
func (k *keptValues) inUpgrade(client *kubeClient, revision *releasev1.Release) error {
	for _, info := range client.lastBuilt.objects {
		if _, err := k.inObject(contentOf(info), revision.Namespace); err != nil {
			return err
		}
	}
	return k.inRevision(revision)
}

// InObject tells whether it has changed the object. Target is the namespace of the release.
func (k *keptValues) inObject(object *unstructured.Unstructured, target string) (bool, error) {
	changed := false
	for _, kept := range *k {
		kind := object.GroupVersionKind()
		if kept.Group != kind.Group || kept.Kind != kind.Kind || kept.Name != object.GetName() ||
			cmp.Or(kept.Namespace, target) != cmp.Or(object.GetNamespace(), target) {
			continue
		}
		changed = true
		if kept.Value == nil {
			unstructured.RemoveNestedField(object.Object, kept.Path...)
		} else if err := unstructured.SetNestedField(object.Object, kept.Value, kept.Path...); err != nil {
			return false, fmt.Errorf("%s %s: could not keep %s", kept.Kind, kept.Name, strings.Join(kept.Path, "."))
		}
	}
	return changed, nil
}
