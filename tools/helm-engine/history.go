package main

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	apiv1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	corev1 "k8s.io/client-go/kubernetes/typed/core/v1"

	"helm.sh/helm/v4/pkg/release"
	"helm.sh/helm/v4/pkg/release/common"
	releasev1 "helm.sh/helm/v4/pkg/release/v1"
	"helm.sh/helm/v4/pkg/storage/driver"
)

// History is Helm's storage, read once for each action instead of three times. Only one action runs for a release at a
// time; if somebody else creates a revision meanwhile, creating ours fails.
type history struct {
	*driver.Secrets
	secrets corev1.SecretInterface
	name    string
	read    bool
	kept    []release.Releaser
	created atomic.Bool
	// Own is the revision that this action has created.
	own *releasev1.Release
	// Progress is that of the hooks of own.
	progress progress
	// Patched tells that the action wrote an object without server-side apply.
	patched atomic.Bool
	// OnlyRecorded is set if the action renders nothing, so that every manifest is from an earlier revision.
	onlyRecorded bool
	// Prepare is called right before the action creates its revision.
	prepare func() error
	// Approve is asked before an upgrade creates its revision: nothing is applied earlier.
	approve func(*releasev1.Release) error
	gone    goneKinds
	// AsRollback makes Create store the revision of an upgrade as a pending rollback, and return errOnlyStored.
	asRollback bool
}

// ErrOnlyStored ends Helm's upgrade before it has run a hook or applied an object.
var errOnlyStored = errors.New("the revision is stored, and not applied yet")

func newHistory(ctx context.Context, secrets corev1.SecretInterface, name, seen string) *history {
	careful := &carefulSecrets{SecretInterface: secrets, action: ctx}
	return &history{Secrets: driver.NewSecrets(&secretsSince{careful, seen}), secrets: secrets, name: name}
}

// CarefulSecrets keeps a canceled action from marking a revision as failed that the next leader has resumed meanwhile.
// Helm itself overwrites whatever is there.
type carefulSecrets struct {
	corev1.SecretInterface
	action context.Context
	// Versions has the resourceVersion of the last write, by name.
	versions sync.Map
}

func (s *carefulSecrets) Create(ctx context.Context, secret *apiv1.Secret, options metav1.CreateOptions) (*apiv1.Secret, error) {
	return s.remember(s.SecretInterface.Create(ctx, secret, options))
}

func (s *carefulSecrets) Update(ctx context.Context, secret *apiv1.Secret, options metav1.UpdateOptions) (*apiv1.Secret, error) {
	if version, found := s.versions.Load(secret.Name); found && s.action.Err() != nil {
		secret.ResourceVersion = version.(string)
	}
	return s.remember(s.SecretInterface.Update(ctx, secret, options))
}

func (s *carefulSecrets) remember(written *apiv1.Secret, err error) (*apiv1.Secret, error) {
	if err == nil {
		s.versions.Store(written.Name, written.ResourceVersion)
	}
	return written, err
}

// SecretsSince lists Secrets as they were at a version or later. Without a version, the API server first waits up to 0.1 s
// until its cache has caught up with etcd. A revision that somebody created meanwhile makes Create fail.
type secretsSince struct {
	corev1.SecretInterface
	version string
}

func (s *secretsSince) List(ctx context.Context, options metav1.ListOptions) (*apiv1.SecretList, error) {
	if s.version == "" {
		return s.SecretInterface.List(ctx, options)
	}
	since := options
	since.ResourceVersion, since.ResourceVersionMatch = s.version, metav1.ResourceVersionMatchNotOlderThan
	// Only the first list of an action comes right after the operator's.
	s.version = ""
	found, err := s.SecretInterface.List(ctx, since)
	if err != nil {
		// Another API server may not have caught up yet.
		return s.SecretInterface.List(ctx, options)
	}
	return found, nil
}

func (h *history) revisions() ([]release.Releaser, error) {
	if !h.read {
		found, err := h.Secrets.Query(map[string]string{"name": h.name, "owner": "helm"})
		if err != nil && err != driver.ErrReleaseNotFound {
			return nil, err
		}
		h.kept, h.read = found, true
	}
	return h.kept, nil
}

// Query answers from what was read until the action creates its revision.
func (h *history) Query(labels map[string]string) ([]release.Releaser, error) {
	if h.created.Load() || labels["name"] != h.name || labels["owner"] != "helm" {
		return h.Secrets.Query(labels)
	}
	revisions, err := h.revisions()
	if err != nil {
		return nil, err
	}
	var found []release.Releaser
	for _, revision := range revisions {
		status, asked := labels["status"]
		if !asked || revision.(*releasev1.Release).Info.Status.String() == status {
			found = append(found, revision)
		}
	}
	if len(found) == 0 {
		return nil, driver.ErrReleaseNotFound
	}
	return found, nil
}

// Create stores the revision of this action, if that may be applied.
func (h *history) Create(key string, revision release.Releaser) error {
	if err := h.gone.fromRevision(revision.(*releasev1.Release)); err != nil {
		return err
	}
	if h.approve != nil {
		if err := h.approve(revision.(*releasev1.Release)); err != nil {
			return err
		}
	}
	if err := h.prepare(); err != nil {
		return err
	}
	h.own = revision.(*releasev1.Release)
	h.progress.writeTo(h.own)
	h.created.Store(true)
	if h.asRollback {
		h.own.Info.Status = common.StatusPendingRollback
		return cmp.Or(h.Secrets.Create(key, revision), errOnlyStored)
	}
	return h.Secrets.Create(key, revision)
}

// Update records the progress of the hooks, and if the action patched an object, so that later ones take over its fields.
func (h *history) Update(key string, revision release.Releaser) error {
	if revision == h.own {
		h.progress.writeTo(h.own)
	}
	if h.patched.Load() && revision == h.own {
		h.own.ApplyMethod = string(releasev1.ApplyMethodClientSideApply)
	}
	return h.Secrets.Update(key, revision)
}

// Origin tells whether a manifest is from an earlier revision, and whether this action applies it again.
func (h *history) origin(manifest string) (recorded, toApply bool) {
	recorded = h.onlyRecorded || slices.ContainsFunc(h.kept, func(revision release.Releaser) bool {
		return revision.(*releasev1.Release).Manifest == manifest
	})
	return recorded, h.own != nil && h.own.Manifest == manifest
}

// FailedSinceDeployed returns the revisions that failed after the last one that was deployed.
func (h *history) failedSinceDeployed() []*releasev1.Release {
	deployed := 0
	var failed []*releasev1.Release
	for _, kept := range h.kept {
		switch revision := kept.(*releasev1.Release); revision.Info.Status {
		case common.StatusDeployed:
			deployed = max(deployed, revision.Version)
		case common.StatusFailed:
			failed = append(failed, revision)
		}
	}
	return slices.DeleteFunc(failed, func(revision *releasev1.Release) bool { return revision.Version < deployed })
}

// Delete does not read the revision first; Helm does not use what this returns.
func (h *history) Delete(key string) (release.Releaser, error) {
	err := h.secrets.Delete(context.Background(), key, metav1.DeleteOptions{})
	if apierrors.IsNotFound(err) {
		return nil, driver.ErrReleaseNotFound
	}
	return nil, err
}

// AppliedByServer tells whether Helm used server-side apply for all revisions that are kept, as Helm 3 did not.
func (h *history) appliedByServer() bool {
	for _, revision := range h.kept {
		if revision.(*releasev1.Release).ApplyMethod != string(releasev1.ApplyMethodServerSideApply) {
			return false
		}
	}
	return len(h.kept) > 0
}
