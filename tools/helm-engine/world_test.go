package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	jsonpatch "gopkg.in/evanphx/json-patch.v4"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	utilruntime "k8s.io/apimachinery/pkg/util/runtime"
	"k8s.io/client-go/discovery"
	"k8s.io/client-go/discovery/cached/memory"
	"k8s.io/client-go/kubernetes"
	"k8s.io/klog/v2"
	kubeyaml "sigs.k8s.io/yaml"

	"helm.sh/helm/v4/pkg/action"
	chartv2 "helm.sh/helm/v4/pkg/chart/v2"
	"helm.sh/helm/v4/pkg/kube"
	"helm.sh/helm/v4/pkg/release/common"
	releasev1 "helm.sh/helm/v4/pkg/release/v1"
	releaseutil "helm.sh/helm/v4/pkg/release/v1/util"
	"helm.sh/helm/v4/pkg/storage"
	"helm.sh/helm/v4/pkg/storage/driver"
)

const (
	releaseName      = "web"
	releaseNamespace = "shop"
	// How long a Job or a pod runs that the engine has created.
	runTime = 10 * time.Second
)

// Parts of objects.
const (
	ours         = "metadata: {labels: {app.kubernetes.io/managed-by: Helm}, annotations: {meta.helm.sh/release-name: web, meta.helm.sh/release-namespace: shop}}"
	ofAnother    = "metadata: {labels: {app.kubernetes.io/managed-by: Helm}, annotations: {meta.helm.sh/release-name: api, meta.helm.sh/release-namespace: shop}}"
	ofNamesake   = "metadata: {labels: {app.kubernetes.io/managed-by: Helm}, annotations: {meta.helm.sh/release-name: web, meta.helm.sh/release-namespace: bank}}"
	asksToStay   = "metadata: {annotations: {helm.sh/resource-policy: keep}}"
	beingDeleted = "metadata: {deletionTimestamp: '2000-01-01T00:00:00Z'}"
	neverGoes    = "metadata: {finalizers: [example.com/lost-node]}"
	jobRunning   = "status: {active: 1, startTime: '2000-01-01T00:00:00Z'}"
	jobComplete  = "status: {conditions: [{type: Complete, status: 'True'}]}"
	jobFailed    = "status: {conditions: [{type: Failed, status: 'True'}]}"
	podRunning   = "status: {phase: Running}"
	podReady     = "status: {phase: Running, conditions: [{type: Ready, status: 'True'}]}"
	podSucceeded = "status: {phase: Succeeded}"
	podFailed    = "status: {phase: Failed}"
)

var (
	forbidden   = apierrors.NewForbidden(schema.GroupResource{}, "", errors.New("no rights"))
	unavailable = apierrors.NewServiceUnavailable("no answer")
)

type (
	objects  = []*unstructured.Unstructured
	names    = []string
	fieldMap = map[string]any
	refused  = map[string]*apierrors.StatusError
)

func TestMain(m *testing.M) {
	kube.ManagedFieldsManager = "helm"
	slog.SetDefault(slog.New(slog.DiscardHandler))
	klog.LogToStderr(false)
	klog.SetOutput(io.Discard)
	// One of them waits by the real clock.
	utilruntime.ErrorHandlers = nil
	m.Run()
}

// World is a cluster with the release of one test.
type world struct {
	*apiServer
	t       *testing.T
	cluster *cluster
	ctx     context.Context
	cancel  context.CancelFunc
	began   time.Time
	// Results has the status that a new Job or pod gets after runTime, if it is not success.
	results map[string]string
	// Objection is the operator's answer to the question whether objects may be applied.
	objection error
}

// InWorld runs a test with a clock of its own, which jumps ahead whenever everything waits.
func inWorld(t *testing.T, check func(w *world)) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{t: t, began: time.Now(), results: map[string]string{}}
		w.apiServer = &apiServer{
			objects: map[string]*unstructured.Unstructured{}, changed: make(chan struct{}), created: w.start,
			refusals: map[string][]*apierrors.StatusError{}, deletions: map[string]metav1.DeleteOptions{},
		}
		w.cluster = &cluster{host: "http://localhost", transport: w.apiServer}
		w.cluster.discovery = memory.NewMemCacheClient(discovery.NewDiscoveryClientForConfigOrDie(w.cluster.config()))
		w.ctx, w.cancel = context.WithCancel(t.Context())
		defer func() {
			if crash := recover(); crash != nil {
				t.Errorf("%v\n%s", crash, debug.Stack())
			}
			w.cancel()
			// The clock stops with the test, and Helm's watches need it to end.
			<-time.After(time.Minute)
		}()
		check(w)
	})
}

// InWorlds gives each case of a table its own world.
func inWorlds[Case any](t *testing.T, cases map[string]Case, check func(*world, Case)) {
	for name, each := range cases {
		t.Run(name, func(t *testing.T) { inWorld(t, func(w *world) { check(w, each) }) })
	}
}

func (w *world) start(name string) {
	kind, _, _ := strings.Cut(name, "/")
	if success, runs := map[string]string{"Job": jobComplete, "Pod": podSucceeded}[kind]; runs {
		time.AfterFunc(runTime, func() { w.edit("kubelet", name, cmp.Or(w.results[name], success)) })
	}
}

// Add puts objects into the cluster as they are.
func (w *world) add(added ...*unstructured.Unstructured) {
	w.mutex.Lock()
	defer w.mutex.Unlock()
	for _, each := range added {
		if each != nil {
			w.store(each.DeepCopy())
		}
	}
}

// Edit changes an object, if it exists, as a field manager.
func (w *world) edit(manager, name string, parts ...string) {
	w.mutex.Lock()
	defer w.mutex.Unlock()
	if live := w.objects[name].DeepCopy(); live != nil {
		w.update(manager, live, merged(live, parts...))
	}
}

func (w *world) remove(name string) {
	w.mutex.Lock()
	defer w.mutex.Unlock()
	w.delete(merged(w.objects[name], "metadata: {finalizers: null}"))
}

func (w *world) refuse(requests refused) {
	for request, refusal := range requests {
		w.refusals[request] = []*apierrors.StatusError{refusal}
	}
}

// Record stores the next revision of the release. Its hooks have not run.
func (w *world) record(status common.Status, content ...*unstructured.Unstructured) *releasev1.Release {
	revision := &releasev1.Release{
		Name: releaseName, Namespace: releaseNamespace, Version: len(w.statuses()) + 1, ApplyMethod: "ssa",
		Info: &releasev1.Info{Status: status, LastDeployed: time.Now()}, Chart: &chartv2.Chart{Metadata: &chartv2.Metadata{}},
	}
	found, others, err := releaseutil.SortManifests(map[string]string{"web/templates/all.yaml": manifestOf(content...)}, nil, releaseutil.InstallOrder)
	w.succeeds(err)
	revision.Hooks = found
	for _, each := range others {
		revision.Manifest += "---\n# Source: " + each.Name + "\n" + each.Content + "\n"
	}
	w.succeeds(w.storage().Create(revision))
	return revision
}

// Deployed records a revision, and has its objects running.
func (w *world) deployed(content ...*unstructured.Unstructured) {
	w.record(common.StatusDeployed, content...)
	for _, each := range content {
		if !isHook(each) {
			w.add(merged(each, ours))
		}
	}
}

func (w *world) storage() *storage.Storage {
	return storage.Init(driver.NewSecrets(kubernetes.NewForConfigOrDie(w.cluster.config()).CoreV1().Secrets(releaseNamespace)))
}

// Statuses has those of all revisions, the oldest first.
func (w *world) statuses() (found names) {
	revisions, _ := w.storage().History(releaseName)
	for _, each := range revisions {
		found = append(found, each.(*releasev1.Release).Info.Status.String())
	}
	return found
}

func (w *world) session() *session {
	return &session{cluster: w.cluster, ctx: w.ctx, approve: func([]map[string]any) error { return w.objection }}
}

func argumentsOf(args ...string) []string {
	return append([]string{releaseName, "--namespace", releaseNamespace, "--kube-as-user", "deployer"}, args...)
}

// Client is that of an action which has read Helm's storage.
func (w *world) client(flags ...string) *kubeClient {
	configuration := action.NewConfiguration()
	must(must(w.session().parse(newFlags(), argumentsOf(flags...), 1, configuration)).revisions())
	return configuration.KubeClient.(*kubeClient)
}

func (w *world) build(content ...*unstructured.Unstructured) kube.ResourceList {
	return must(w.client().Client.Build(strings.NewReader(manifestOf(content...)), false))
}

func (w *world) run(command func(*session, []string) (string, error), args ...string) (string, error) {
	return command(w.session(), argumentsOf(args...))
}

// The flags that the operator gives to an upgrade and to a rollback.
var applyFlags = []string{"--server-side=true", "--force-conflicts", "--wait=watcher", "--wait-for-jobs"}

func (w *world) upgrade(content objects, flags ...string) (string, error) {
	folder := w.t.TempDir()
	w.succeeds(os.Mkdir(filepath.Join(folder, "templates"), 0o700))
	w.succeeds(os.WriteFile(filepath.Join(folder, "Chart.yaml"), []byte("{apiVersion: v2, name: web, version: 1.0.0}"), 0o600))
	w.succeeds(os.WriteFile(filepath.Join(folder, "templates/all.yaml"), []byte(manifestOf(content...)), 0o600))
	return w.run(upgrade, slices.Concat(names{folder, "--install", "--disable-openapi-validation"}, applyFlags, flags)...)
}

func (w *world) rollback(revision int, flags ...string) (string, error) {
	return w.run(rollback, slices.Concat(names{strconv.Itoa(revision)}, applyFlags, flags)...)
}

// Sent has the objects of the requests with this verb, without Helm's storage.
func (w *world) sent(verb string) (found names) {
	for _, request := range w.requests {
		if name, has := strings.CutPrefix(request, verb+" "); has && name != "Secret" && !strings.Contains(name, "sh.helm.release") {
			found = append(found, name)
		}
	}
	return found
}

// Deleted has the objects that existed when they were deleted, in the order of their names.
func (w *world) deleted() names { return slices.Sorted(maps.Keys(w.deletions)) }

func (w *world) field(name string, path ...string) any {
	value, _, _ := unstructured.NestedFieldNoCopy(w.objects[name].Object, path...)
	return value
}

func (w *world) equal(what string, got, want any) {
	w.t.Helper()
	equal(w.t, what, got, want)
}

func (w *world) succeeds(err error) {
	w.t.Helper()
	w.failsWith(err, "")
}

// FailsWith expects an error that has this text, or none if the text is empty.
func (w *world) failsWith(err error, text string) {
	w.t.Helper()
	if (err == nil) != (text == "") || !strings.Contains(fmt.Sprint(err), text) {
		w.t.Fatalf("the error is %v, want %q", err, text)
	}
}

// Took expects that this much time has passed in the world, give or take the intervals at which clients poll.
func (w *world) took(want time.Duration) {
	w.t.Helper()
	w.equal("the time", time.Since(w.began).Round(5*time.Second), want)
}

func equal(t *testing.T, what string, got, want any) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Errorf("%s: got %#v, want %#v", what, got, want)
	}
}

func must[Value any](value Value, err error) Value {
	if err != nil {
		panic(err)
	}
	return value
}

// Object is KIND/NAME or KIND/NAMESPACE/NAME with parts in YAML. A name that ends with a dash is a generateName.
func object(name string, parts ...string) *unstructured.Unstructured {
	path := strings.Split(name, "/")
	made := &unstructured.Unstructured{Object: map[string]any{"apiVersion": servedKinds[path[0]], "kind": path[0]}}
	if last := path[len(path)-1]; strings.HasSuffix(last, "-") {
		made.SetGenerateName(last)
	} else {
		made.SetName(last)
	}
	if len(path) == 3 {
		made.SetNamespace(path[1])
	} else if !slices.Contains(kindsWithoutNamespace, path[0]) {
		made.SetNamespace(releaseNamespace)
	}
	return merged(made, parts...)
}

func merged(base *unstructured.Unstructured, parts ...string) *unstructured.Unstructured {
	content := must(base.MarshalJSON())
	for _, part := range parts {
		content = must(jsonpatch.MergePatch(content, must(kubeyaml.YAMLToJSON([]byte(cmp.Or(part, "{}"))))))
	}
	return decode(content)
}

func annotated(key, value string) string {
	return fmt.Sprintf("metadata: {annotations: {%s: '%s'}}", key, value)
}

func hookFor(events string) string      { return annotated("helm.sh/hook", events) }
func deletePolicy(policy string) string { return annotated("helm.sh/hook-delete-policy", policy) }

func manifestOf(content ...*unstructured.Unstructured) (manifest string) {
	for _, each := range content {
		manifest += "---\n" + string(must(kubeyaml.Marshal(each.Object)))
	}
	return manifest
}

// OnlyIf is the expected list for a table whose cases are about one object.
func onlyIf(condition bool, name string) names {
	if condition {
		return names{name}
	}
	return nil
}
