package main

import (
	"slices"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/cli-runtime/pkg/resource"
)

// Where the kinds whose pods can change have the spec of these pods.
var podSpecPaths = map[string][]string{
	"CronJob.batch":         {"spec", "jobTemplate", "spec", "template", "spec"},
	"DaemonSet.apps":        {"spec", "template", "spec"},
	"Deployment.apps":       {"spec", "template", "spec"},
	"ReplicaSet.apps":       {"spec", "template", "spec"},
	"ReplicationController": {"spec", "template", "spec"},
	"StatefulSet.apps":      {"spec", "template", "spec"},
}

var accountFields = []string{"serviceAccountName", "serviceAccount"}

// DropAccount lets pods return to the default service account. The API server copies each of the two fields into the
// other, so an account that a manifest only leaves out would stay.
func dropAccount(original, target *resource.Info) error {
	path := podSpecPaths[target.Mapping.GroupVersionKind.GroupKind().String()]
	if path == nil || original == nil || !namesAccount(original, path) || namesAccount(target, path) {
		return nil
	}
	for _, field := range accountFields {
		if err := unstructured.SetNestedField(contentOf(target).Object, "", append(slices.Clone(path), field)...); err != nil {
			return err
		}
	}
	return nil
}

func namesAccount(info *resource.Info, path []string) bool {
	return slices.ContainsFunc(accountFields, func(field string) bool {
		name, _, _ := unstructured.NestedString(contentOf(info).Object, append(slices.Clone(path), field)...)
		return name != ""
	})
}
