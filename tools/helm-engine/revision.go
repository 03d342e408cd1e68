package main

import (
	"errors"
	"strings"

	"helm.sh/helm/v4/pkg/kube"
	releasev1 "helm.sh/helm/v4/pkg/release/v1"
)

// Built is a manifest and the objects that Helm has made of it.
type built struct {
	manifest string
	objects  kube.ResourceList
}

// InRevision replaces the images in the manifest and the hooks of a revision that is not stored yet.
func (i *images) inRevision(revision *releasev1.Release) (err error) {
	for _, hook := range revision.Hooks {
		if hook.Manifest, err = i.inManifest(hook.Manifest); err != nil {
			return err
		}
	}
	revision.Manifest, err = i.inManifest(revision.Manifest)
	return err
}

// PinImages replaces the images in a revision that is not stored yet, and in the objects that Helm is about to apply
// for it. Those are the last ones that Helm has built; it builds hooks later.
func (c *kubeClient) pinImages(planned *images, revision *releasev1.Release) error {
	target := c.lastBuilt
	if target.manifest != revision.Manifest {
		return errors.New("the objects that Helm is about to apply are not those of its revision")
	}
	if err := planned.inRevision(revision); err != nil || revision.Manifest == target.manifest {
		return err
	}
	pinned, err := c.Client.Build(strings.NewReader(revision.Manifest), false)
	if err != nil {
		return err
	}
	if len(pinned) != len(target.objects) {
		return errors.New("replacing images has changed the number of objects")
	}
	for index, info := range target.objects {
		object, replacement := contentOf(info), contentOf(pinned[index]).Object
		// Helm has already added its labels and annotations.
		replacement["metadata"] = object.Object["metadata"]
		object.Object = replacement
	}
	return nil
}
