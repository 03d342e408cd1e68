package main

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"sync"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/jsonmergepatch"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/apimachinery/pkg/util/strategicpatch"
	"k8s.io/cli-runtime/pkg/resource"
	"k8s.io/client-go/kubernetes/scheme"
	"k8s.io/client-go/util/csaupgrade"
	"k8s.io/client-go/util/retry"

	"helm.sh/helm/v4/pkg/kube"
)

// How many objects of one kind an action applies at the same time.
const applyWorkers = 16

// Applier writes objects with server-side apply, and with a patch where only that gives the object of the manifest.
type applier struct {
	// Original has the objects of the revision before.
	original kube.ResourceList
	// Migrate is set if objects may have fields that Helm wrote without server-side apply, as Helm 3 did.
	migrate bool
	// IgnoreUnknownFields lets the API server drop fields that it does not know.
	ignoreUnknownFields bool
	// Patched is called when an object keeps fields that were written without server-side apply.
	patched func()
}

// All applies the objects in order, those of one kind at the same time. One that fails does not stop the others.
func (a *applier) all(objects kube.ResourceList) error {
	results := make([]error, len(objects))
	workers := make(chan struct{}, applyWorkers)
	var running sync.WaitGroup
	for i, object := range objects {
		if i > 0 && kindOf(object) != kindOf(objects[i-1]) {
			running.Wait()
		}
		workers <- struct{}{}
		running.Go(func() {
			defer func() { <-workers }()
			if err := retry.OnError(retry.DefaultRetry, quotaChanged, func() error { return a.one(object) }); err != nil {
				results[i] = objectError(object, err)
			}
		})
	}
	running.Wait()
	return errors.Join(results...)
}

func (a *applier) one(target *resource.Info) error {
	if target.Name == "" {
		// Server-side apply cannot use generateName.
		return a.create(target)
	}
	if a.migrate {
		if err := migrateFields(target); err != nil {
			return err
		}
	}
	left, err := leaveFilled(target)
	if err != nil {
		return err
	}
	if err := dropAccount(a.original.Get(target), target); err != nil {
		return err
	}
	refusal := serverSide(target)
	switch {
	case refusal == nil:
		return nil
	case strings.HasPrefix(refusal.Error(), "failed to create typed "):
		// A list has a key twice, such as the name of a variable, or the schema lacks a field.
		return left.during(func() error { return a.clientSide(target) })
	case apierrors.IsInvalid(refusal):
		// The manifest may exclude a field that the API server filled in, as strategy Recreate does with rollingUpdate.
		patch := func() error { return a.patch(target, types.StrategicMergePatchType) }
		if dropRollingUpdate(target) != nil || left.during(patch) != nil || migrateFields(target) != nil {
			return refusal
		}
		return serverSide(target)
	}
	return refusal
}

// DropRollingUpdate prepares a StatefulSet for the strategy OnDelete. A patch does that by itself only for a Deployment.
func dropRollingUpdate(target *resource.Info) error {
	strategy, _, _ := unstructured.NestedString(contentOf(target).Object, "spec", "updateStrategy", "type")
	if kindOf(target) != "StatefulSet" || strategy != "OnDelete" {
		return nil
	}
	patch := []byte(`{"spec":{"updateStrategy":{"type":"OnDelete","rollingUpdate":null}}}`)
	_, err := helperFor(target).Patch(target.Namespace, target.Name, types.MergePatchType, patch, nil)
	return err
}

// ServerSide is what Helm does with --server-side and --force-conflicts.
func serverSide(target *resource.Info) error {
	data, err := runtime.Encode(unstructured.UnstructuredJSONScheme, target.Object)
	if err != nil {
		return err
	}
	force := true
	helper := helperFor(target).WithFieldValidation(metav1.FieldValidationStrict)
	applied, err := helper.Patch(target.Namespace, target.Name, types.ApplyPatchType, asYAML(data), &metav1.PatchOptions{Force: &force})
	if err != nil {
		return err
	}
	return target.Refresh(applied, true)
}

var specialInYAML = regexp.MustCompile(`[\x{7f}-\x{9f}\x{feff}\x{fffe}\x{ffff}]`)

// AsYAML escapes the characters of JSON that the API server, which reads YAML, would refuse or take for a line break.
func asYAML(data []byte) []byte {
	return specialInYAML.ReplaceAllFunc(data, func(character []byte) []byte {
		return fmt.Appendf(nil, `\u%04x`, []rune(string(character))[0])
	})
}

// ClientSide replaces lists as a whole, because a strategic patch mixes up items that have the same key.
func (a *applier) clientSide(target *resource.Info) error {
	a.patched()
	err := a.patch(target, types.MergePatchType)
	if apierrors.IsNotFound(err) {
		return a.create(target)
	}
	if apierrors.IsInvalid(err) && a.patch(target, types.StrategicMergePatchType) == nil {
		err = a.patch(target, types.MergePatchType)
	}
	if err != nil {
		return err
	}
	return target.Get()
}

func (a *applier) create(target *resource.Info) error {
	created, err := helperFor(target).WithFieldValidation(a.validation()).Create(target.Namespace, true, target.Object)
	if err != nil {
		return err
	}
	return target.Refresh(created, true)
}

// Patch sends what the manifest changes, and removes what only the revision before had. Target keeps its manifest.
func (a *applier) patch(target *resource.Info, kind types.PatchType) error {
	helper := helperFor(target).WithFieldValidation(a.validation())
	live, err := helper.Get(target.Namespace, target.Name)
	if err != nil {
		return err
	}
	before := target.Object
	if original := a.original.Get(target); original != nil {
		before = original.Object
	}
	var versions [3][]byte
	for i, object := range []runtime.Object{before, target.Object, live} {
		if versions[i], err = runtime.Encode(unstructured.UnstructuredJSONScheme, object); err != nil {
			return err
		}
	}
	var patch []byte
	if kind == types.MergePatchType {
		patch, err = jsonmergepatch.CreateThreeWayJSONMergePatch(versions[0], versions[1], versions[2])
	} else {
		patch, err = strategicPatch(target, versions)
	}
	if err != nil {
		return err
	}
	_, err = helper.Patch(target.Namespace, target.Name, kind, patch, nil)
	return err
}

// StrategicPatch fails for custom resources, which have none.
func strategicPatch(target *resource.Info, versions [3][]byte) ([]byte, error) {
	typed, err := scheme.Scheme.New(target.Mapping.GroupVersionKind)
	if err != nil {
		return nil, err
	}
	rules, err := strategicpatch.NewPatchMetaFromStruct(typed)
	if err != nil {
		return nil, err
	}
	return strategicpatch.CreateThreeWayMergePatch(versions[0], versions[1], versions[2], rules, true)
}

func (a *applier) validation() string {
	if a.ignoreUnknownFields {
		return metav1.FieldValidationIgnore
	}
	return metav1.FieldValidationStrict
}

// MigrateFields hands the fields that Helm patched over to server-side apply, which can then remove them.
func migrateFields(target *resource.Info) error {
	helper := helperFor(target)
	err := retry.RetryOnConflict(retry.DefaultRetry, func() error {
		live, err := helper.Get(target.Namespace, target.Name)
		if err != nil {
			return err
		}
		patch, err := csaupgrade.UpgradeManagedFieldsPatch(live, sets.New(kube.ManagedFieldsManager), kube.ManagedFieldsManager)
		if err != nil || len(patch) == 0 {
			return err
		}
		_, err = helper.Patch(target.Namespace, target.Name, types.JSONPatchType, patch, nil)
		return err
	})
	if apierrors.IsNotFound(err) {
		return nil
	}
	return err
}

// ObjectError names the object first, and then the cause.
func objectError(info *resource.Info, err error) error {
	return fmt.Errorf("%s %s: %w", kindOf(info), info.Name, err)
}

func helperFor(info *resource.Info) *resource.Helper {
	return resource.NewHelper(info.Client, info.Mapping).WithFieldManager(kube.ManagedFieldsManager)
}

func kindOf(info *resource.Info) string { return info.Mapping.GroupVersionKind.Kind }

// ContentOf is the manifest of an object, or the live object once it was applied.
func contentOf(info *resource.Info) *unstructured.Unstructured {
	return info.Object.(*unstructured.Unstructured)
}

// QuotaChanged tells that somebody else used the quota at the same time.
func quotaChanged(err error) bool {
	return apierrors.IsConflict(err) && strings.Contains(err.Error(), "on resourcequotas")
}
