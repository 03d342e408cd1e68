package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/cli-runtime/pkg/resource"

	"helm.sh/helm/v4/pkg/action"
	helmengine "helm.sh/helm/v4/pkg/engine"
	"helm.sh/helm/v4/pkg/kube"
	kubefake "helm.sh/helm/v4/pkg/kube/fake"
	"helm.sh/helm/v4/pkg/release"
	"helm.sh/helm/v4/pkg/release/common"
	releasev1 "helm.sh/helm/v4/pkg/release/v1"
	"helm.sh/helm/v4/pkg/storage"
	"helm.sh/helm/v4/pkg/storage/driver"
)

// The commands in this file are parts of an upgrade, which the helm program does not offer by themselves. The operator
// uses them before and after Argo CD or Flux applies an artifact: see workflow/targets/deployers/tool_deployer.py.

// Preview shows the operator the objects that an upgrade would apply as --revision, with what `lookup` finds in the
// cluster. It changes nothing, and prints the values of the Secrets that `lookup` has returned, as JSON.
func preview(s *session, args []string) (string, error) {
	configuration := action.NewConfiguration()
	flags := newFlags()
	files := valuesFlag(flags)
	readImages := imagesFlags(flags)
	number := flags.Int("revision", 1, "")
	if _, err := s.parse(flags, args, 2, configuration); err != nil {
		return "", err
	}
	planned, err := readImages()
	if err != nil {
		return "", err
	}
	given, loaded, err := readChart(files, flags.Arg(1))
	if err != nil {
		return "", err
	}
	if hasCRDs(loaded) {
		// The operator has just applied them.
		s.cluster.readAgain()
		if configuration.Capabilities, err = s.cluster.capabilities(); err != nil {
			return "", err
		}
	}
	config, err := s.ToRESTConfig()
	if err != nil {
		return "", err
	}
	secrets := &secretsSeen{next: helmengine.NewLookupFunction(config), values: sets.New[string]()}
	configuration.CustomTemplateFuncs = map[string]any{"lookup": secrets.lookup}
	// Only `lookup` reaches the cluster. The tool may still have to create the definitions of some objects.
	configuration.KubeClient = &kubefake.PrintingKubeClient{Out: io.Discard}
	configuration.Releases = storage.Init(driver.NewMemory())
	client := action.NewUpgrade(configuration)
	client.Namespace, client.DryRunStrategy, client.ResetValues = s.namespace, action.DryRunServer, true
	var result release.Releaser
	if *number == 1 {
		first := firstInstall(client, configuration, flags.Arg(0))
		first.DryRunStrategy = action.DryRunServer
		result, err = first.RunWithContext(s.ctx, loaded, given)
	} else {
		before := &releasev1.Release{
			Name: flags.Arg(0), Namespace: s.namespace, Version: *number - 1, Info: &releasev1.Info{Status: common.StatusDeployed},
		}
		if err = configuration.Releases.Create(before); err == nil {
			result, err = client.RunWithContext(s.ctx, flags.Arg(0), loaded, given)
		}
	}
	if err != nil {
		return "", err
	}
	rendered := result.(*releasev1.Release)
	if err := planned.inRevision(rendered); err != nil {
		return "", err
	}
	objects, err := objectsOf(rendered)
	if err != nil {
		return "", err
	}
	if err := s.approve(objects); err != nil {
		return "", err
	}
	values, err := json.Marshal(sets.List(secrets.values))
	return string(values), err
}

// Hooks stops the hooks that failed revisions left running, and runs those of a pending revision for --event, if any.
func hooks(s *session, args []string) (string, error) {
	configuration := action.NewConfiguration()
	flags := newFlags()
	event := flags.String("event", "", "")
	timeout := flags.Duration("timeout", 5*time.Minute, "")
	revisions, err := s.continuePending(flags, args, configuration)
	if err != nil {
		return "", err
	}
	client := configuration.KubeClient.(*kubeClient)
	if err := client.stopEarlierHooks(); err != nil || *event == "" {
		return "", err
	}
	err = client.runHooks(configuration, releasev1.HookEvent(*event), *timeout)
	return revisions.progress.describe(hooksInOrder(revisions.own)), err
}

// ApplySome applies the objects of a pending revision that --object names, and waits until they are ready.
func applySome(s *session, args []string) (string, error) {
	configuration := action.NewConfiguration()
	flags := newFlags()
	names := flags.StringArray("object", nil, "")
	timeout := flags.Duration("timeout", 5*time.Minute, "")
	revisions, err := s.continuePending(flags, args, configuration)
	if err != nil {
		return "", err
	}
	client := configuration.KubeClient.(*kubeClient)
	isNamed := func(info *resource.Info) bool { return slices.Contains(*names, client.fullName(info)) }
	all, err := client.buildRecorded(revisions.own.Manifest, false)
	if err != nil {
		return "", err
	}
	target := all.Filter(isNamed)
	for _, name := range *names {
		if !slices.ContainsFunc(target, func(info *resource.Info) bool { return client.fullName(info) == name }) {
			return "", fmt.Errorf("the cluster does not serve the kind of %s", name)
		}
	}
	var original kube.ResourceList
	if deployed, err := configuration.Releases.Deployed(revisions.name); err == nil {
		if original, err = client.buildRecorded(deployed.(*releasev1.Release).Manifest, false); err != nil {
			return "", err
		}
	}
	target = client.touched(target)
	if err := client.spareFields(target); err != nil {
		return "", err
	}
	for _, info := range target {
		client.markAsOwn(info)
	}
	if err := errors.Join(client.keepReplicas(original.Filter(isNamed), target), keepSelectors(all)); err != nil {
		return "", err
	}
	err = client.applier(original, !revisions.appliedByServer()).all(target)
	if revisions.patched.Load() {
		err = errors.Join(err, configuration.Releases.Update(revisions.own))
	}
	if err != nil {
		return "", err
	}
	return "", (&waiter{client: client}).WaitWithJobs(target, *timeout)
}

// ContinuePending reads the arguments NAME and REVISION, and makes that the revision of this action.
func (s *session) continuePending(flags *pflag.FlagSet, args []string, configuration *action.Configuration) (*history, error) {
	revisions, err := s.parse(flags, args, 2, configuration)
	if err != nil {
		return nil, err
	}
	last, err := configuration.Releases.Last(revisions.name)
	if err != nil {
		return nil, err
	}
	revisions.own = last.(*releasev1.Release)
	if strconv.Itoa(revisions.own.Version) != flags.Arg(1) || !revisions.own.Info.Status.IsPending() {
		return nil, fmt.Errorf("somebody else has changed revision %s of %s", flags.Arg(1), revisions.name)
	}
	revisions.progress = progressOf(revisions.own)
	configuration.KubeClient.(*kubeClient).goesForward = revisions.own.Info.Status != common.StatusPendingRollback
	return revisions, nil
}

// FullName is GROUP/KIND/NAMESPACE/NAME. An object without a namespace has that of the release.
func (c *kubeClient) fullName(info *resource.Info) string {
	name := cmp.Or(info.Name, contentOf(info).GetGenerateName())
	return strings.Join([]string{info.Mapping.GroupVersionKind.Group, kindOf(info), cmp.Or(info.Namespace, c.Namespace), name}, "/")
}

// MarkAsOwn adds what Helm adds to the objects of a release.
func (c *kubeClient) markAsOwn(info *resource.Info) {
	object := contentOf(info)
	object.SetLabels(labels.Merge(object.GetLabels(), labels.Set{"app.kubernetes.io/managed-by": "Helm"}))
	owner := labels.Set{"meta.helm.sh/release-name": c.history.name, "meta.helm.sh/release-namespace": c.Namespace}
	object.SetAnnotations(labels.Merge(object.GetAnnotations(), owner))
}
