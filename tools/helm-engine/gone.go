package main

import (
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	kubeyaml "sigs.k8s.io/yaml"

	releasev1 "helm.sh/helm/v4/pkg/release/v1"
)

// GoneKinds are the kinds, as KIND.GROUP, whose objects a rollback neither applies nor records. The operator finds them:
// see policy/plans/gone_kinds.py.
type goneKinds []string

// FromRevision takes their objects and hooks out of a revision that is not stored yet.
func (g goneKinds) fromRevision(revision *releasev1.Release) (err error) {
	var hooks []*releasev1.Hook
	for _, hook := range revision.Hooks {
		// A rollback shares its hooks with the revision that it returns to.
		rest := *hook
		if rest.Manifest, err = g.fromManifest(hook.Manifest); err != nil {
			return err
		}
		if strings.Trim(rest.Manifest, "-\n") != "" {
			hooks = append(hooks, &rest)
		}
	}
	revision.Hooks = hooks
	revision.Manifest, err = g.fromManifest(revision.Manifest)
	return err
}

// FromManifest leaves the text of other objects as it is, unless they are in one list with an object that goes.
func (g goneKinds) fromManifest(manifest string) (string, error) {
	if len(g) == 0 {
		return manifest, nil
	}
	var documents []string
	for _, document := range documentStart.Split(manifest, -1) {
		objects, err := parseObjects(document)
		if err != nil {
			return "", err
		}
		if !slices.ContainsFunc(objects, g.has) {
			documents = append(documents, document)
			continue
		}
		for _, content := range slices.DeleteFunc(objects, g.has) {
			text, err := kubeyaml.Marshal(content)
			if err != nil {
				return "", err
			}
			documents = append(documents, "\n"+string(text))
		}
	}
	return strings.Join(documents, "---"), nil
}

func (g goneKinds) has(content map[string]any) bool {
	object := unstructured.Unstructured{Object: content}
	return slices.Contains(g, object.GroupVersionKind().GroupKind().String())
}
