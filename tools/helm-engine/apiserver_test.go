package main

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	jsonpatch "gopkg.in/evanphx/json-patch.v4"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/managedfields"
	"k8s.io/apimachinery/pkg/util/managedfields/managedfieldstest"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/kubernetes/scheme"
)

// The API version of each kind that the server has.
var servedKinds = map[string]string{
	"ConfigMap": "v1", "Event": "v1", "Namespace": "v1", "PersistentVolume": "v1", "PersistentVolumeClaim": "v1",
	"Pod": "v1", "Secret": "v1", "Service": "v1", "ServiceAccount": "v1",
	"DaemonSet": "apps/v1", "Deployment": "apps/v1", "StatefulSet": "apps/v1", "CronJob": "batch/v1", "Job": "batch/v1",
	"HorizontalPodAutoscaler":        "autoscaling/v2",
	"APIService":                     "apiregistration.k8s.io/v1",
	"CustomResourceDefinition":       "apiextensions.k8s.io/v1",
	"ValidatingWebhookConfiguration": "admissionregistration.k8s.io/v1",
	"VolumeSnapshot":                 "snapshot.storage.k8s.io/v1",
	"VolumeSnapshotContent":          "snapshot.storage.k8s.io/v1",
	"Database":                       "example.com/v1", "Rollout": "argoproj.io/v1alpha1", "ScaledObject": "keda.sh/v1alpha1",
}

var kindsWithoutNamespace = []string{
	"APIService", "CustomResourceDefinition", "Namespace", "PersistentVolume", "ValidatingWebhookConfiguration", "VolumeSnapshotContent",
}

// APIServer is a cluster in memory, with the field manager of Kubernetes, but without defaults and controllers. It is a
// transport, because the clock of testing/synctest does not move while somebody reads from a socket.
//
// Objects are named as the engine names them: KIND/NAME, or KIND/NAMESPACE/NAME in another namespace than the release's.
type apiServer struct {
	mutex   sync.Mutex
	objects map[string]*unstructured.Unstructured
	// Changes has an event for each resourceVersion, beginning with 1. Changed is closed with the next one.
	changes []watch.Event
	changed chan struct{}
	// Requests has entries such as "GET Job/migrate" and "LIST Job". Server-side apply is APPLY.
	requests []string
	// Refusals has the errors for the next of such requests. The last one is repeated, and nil lets a request pass.
	refusals  map[string][]*apierrors.StatusError
	deletions map[string]metav1.DeleteOptions
	// Created is called with each object that a request has created.
	created func(name string)
}

func (s *apiServer) RoundTrip(request *http.Request) (*http.Response, error) {
	if request.Method == http.MethodPut {
		// Helm counts on its other goroutines having started before an action ends, as they do with any network.
		<-time.After(time.Nanosecond)
	}
	s.mutex.Lock()
	defer s.mutex.Unlock()
	result, refusal := s.serve(request)
	response := &http.Response{StatusCode: http.StatusOK, Header: http.Header{"Content-Type": {"application/json"}}}
	if refusal != nil {
		failure := refusal.Status()
		failure.APIVersion, failure.Kind, failure.Status = "v1", "Status", metav1.StatusFailure
		result, response.StatusCode = failure, int(failure.Code)
	}
	if response.Body, _ = result.(io.ReadCloser); response.Body == nil {
		response.Body = io.NopCloser(bytes.NewReader(must(json.Marshal(result))))
	}
	return response, nil
}

func (s *apiServer) serve(request *http.Request) (any, *apierrors.StatusError) {
	if document, found := discoveryDocuments[request.URL.Path]; found {
		return document, nil
	}
	kind, namespace, name := parsePath(request.URL.Path)
	key, query, verb := keyOf(kind, namespace, name), request.URL.Query(), request.Method
	switch {
	case query.Has("sendInitialEvents"):
		return nil, apierrors.NewBadRequest("list first")
	case query.Has("watch"):
		verb = "WATCH"
	case verb == "GET" && name == "":
		verb = "LIST"
	case request.Header.Get("Content-Type") == string(types.ApplyPatchType):
		verb = "APPLY"
	}
	if refusal := s.admit(verb + " " + key); refusal != nil {
		return nil, refusal
	}
	var sent []byte
	if request.Body != nil {
		sent = must(io.ReadAll(request.Body))
	}
	live, manager := s.objects[key].DeepCopy(), query.Get("fieldManager")
	switch {
	case verb == "WATCH":
		return s.watch(request, selection(request)), nil
	case verb == "LIST":
		return s.list(kind, selection(request)), nil
	case verb == "POST":
		return s.create(decode(sent), namespace), nil
	case verb == "APPLY":
		applied := decode(sent)
		applied.SetNamespace(namespace)
		result, err := fieldManager(applied).Apply(cmp.Or(live, object(key)), applied, manager, query.Get("force") == "true")
		if err != nil {
			return nil, err.(*apierrors.StatusError)
		}
		if live == nil {
			return s.create(result.(*unstructured.Unstructured), namespace), nil
		}
		return s.store(result.(*unstructured.Unstructured)), nil
	case live == nil:
		return nil, apierrors.NewNotFound(schema.GroupResource{Resource: kind}, name)
	case verb == "PUT":
		replacement := decode(sent)
		if based := replacement.GetResourceVersion(); based != "" && based != live.GetResourceVersion() {
			return nil, apierrors.NewConflict(schema.GroupResource{Resource: kind}, name, fmt.Errorf("it was modified"))
		}
		replacement.SetNamespace(namespace)
		return s.store(replacement), nil
	case verb == "PATCH" && request.Header.Get("Content-Type") == string(types.JSONPatchType):
		return s.store(decode(must(must(jsonpatch.DecodePatch(sent)).Apply(must(live.MarshalJSON()))))), nil
	case verb == "PATCH":
		return s.update(manager, live, merged(live, string(sent))), nil
	case verb == "DELETE":
		var options metav1.DeleteOptions
		_, _, _ = scheme.Codecs.UniversalDeserializer().Decode(sent, &schema.GroupVersionKind{Version: "v1", Kind: "DeleteOptions"}, &options)
		s.deletions[key] = options
		s.delete(live)
	}
	return live, nil
}

func (s *apiServer) admit(request string) *apierrors.StatusError {
	s.requests = append(s.requests, request)
	refusals := s.refusals[request]
	if len(refusals) == 0 {
		return nil
	}
	s.refusals[request] = refusals[min(1, len(refusals)-1):]
	return refusals[0]
}

func (s *apiServer) create(made *unstructured.Unstructured, namespace string) *unstructured.Unstructured {
	made.SetNamespace(namespace)
	made.SetName(cmp.Or(made.GetName(), made.GetGenerateName()+strconv.Itoa(len(s.changes))))
	s.created(keyOfObject(made))
	return s.store(made)
}

func (s *apiServer) update(manager string, live, updated *unstructured.Unstructured) *unstructured.Unstructured {
	return s.store(must(fieldManager(live).Update(live, updated, manager)).(*unstructured.Unstructured))
}

func (s *apiServer) store(stored *unstructured.Unstructured) *unstructured.Unstructured {
	event := watch.Modified
	if s.objects[keyOfObject(stored)] == nil {
		event = watch.Added
		stored.SetUID(cmp.Or(stored.GetUID(), types.UID(strconv.Itoa(len(s.changes)))))
	}
	s.objects[keyOfObject(stored)] = stored
	s.announce(event, stored)
	return stored
}

func (s *apiServer) delete(live *unstructured.Unstructured) {
	if len(live.GetFinalizers()) > 0 {
		live.SetDeletionTimestamp(&metav1.Time{Time: time.Now()})
		s.store(live)
		return
	}
	delete(s.objects, keyOfObject(live))
	s.announce(watch.Deleted, live)
}

func (s *apiServer) announce(event watch.EventType, changed *unstructured.Unstructured) {
	changed.SetResourceVersion(strconv.Itoa(len(s.changes) + 1))
	s.changes = append(s.changes, watch.Event{Type: event, Object: changed})
	close(s.changed)
	s.changed = make(chan struct{})
}

func (s *apiServer) list(kind string, selects func(*unstructured.Unstructured) bool) *unstructured.UnstructuredList {
	found := &unstructured.UnstructuredList{Object: map[string]any{"apiVersion": servedKinds[kind], "kind": kind + "List"}}
	found.SetResourceVersion(strconv.Itoa(len(s.changes)))
	for _, key := range slices.Sorted(maps.Keys(s.objects)) {
		if selects(s.objects[key]) {
			found.Items = append(found.Items, *s.objects[key])
		}
	}
	return found
}

func (s *apiServer) watch(request *http.Request, selects func(*unstructured.Unstructured) bool) io.ReadCloser {
	reader, writer := io.Pipe()
	seen, _ := strconv.Atoi(request.URL.Query().Get("resourceVersion"))
	go func() {
		defer writer.Close()
		for request.Context().Err() == nil {
			s.mutex.Lock()
			events, changed := s.changes[seen:], s.changed
			s.mutex.Unlock()
			for _, event := range events {
				if selects(event.Object.(*unstructured.Unstructured)) {
					_ = json.NewEncoder(writer).Encode(map[string]any{"type": event.Type, "object": event.Object})
				}
			}
			seen += len(events)
			select {
			case <-changed:
			case <-request.Context().Done():
			}
		}
	}()
	return reader
}

// Selection tells which objects a list or a watch asks for.
func selection(request *http.Request) func(*unstructured.Unstructured) bool {
	kind, namespace, _ := parsePath(request.URL.Path)
	byLabel := must(labels.Parse(request.URL.Query().Get("labelSelector")))
	byField := fields.ParseSelectorOrDie(request.URL.Query().Get("fieldSelector"))
	return func(each *unstructured.Unstructured) bool {
		has := fields.Set{}
		for _, asked := range byField.Requirements() {
			has[asked.Field], _, _ = unstructured.NestedString(each.Object, strings.Split(asked.Field, ".")...)
		}
		return each.GetKind() == kind && each.GetNamespace() == namespace && byLabel.Matches(labels.Set(each.GetLabels())) && byField.Matches(has)
	}
}

func parsePath(path string) (kind, namespace, name string) {
	parts := strings.Split(path, "/")[3:]
	if strings.HasPrefix(path, "/apis/") {
		parts = parts[1:]
	}
	if len(parts) > 2 {
		namespace, parts = parts[1], parts[2:]
	}
	for each := range servedKinds {
		if pluralOf(each) == parts[0] {
			kind = each
		}
	}
	return kind, namespace, strings.Join(parts[1:], "")
}

func pluralOf(kind string) string { return strings.ToLower(kind) + "s" }

func keyOf(kind, namespace, name string) string {
	parts := []string{kind, namespace, name}
	return strings.Join(slices.DeleteFunc(parts, func(part string) bool { return part == "" || part == releaseNamespace }), "/")
}

func keyOfObject(each *unstructured.Unstructured) string {
	return keyOf(each.GetKind(), each.GetNamespace(), each.GetName())
}

// Decode reads JSON, or the protocol buffers that typed clients send.
func decode(sent []byte) *unstructured.Unstructured {
	if json.Valid(sent) {
		return must(runtime.Decode(unstructured.UnstructuredJSONScheme, sent)).(*unstructured.Unstructured)
	}
	typed := must(runtime.Decode(scheme.Codecs.UniversalDeserializer(), sent))
	return &unstructured.Unstructured{Object: must(runtime.DefaultUnstructuredConverter.ToUnstructured(typed))}
}

func fieldManager(of *unstructured.Unstructured) *managedfields.FieldManager {
	return managedfieldstest.NewFakeFieldManager(managedfields.NewDeducedTypeConverter(), of.GroupVersionKind())
}

// DiscoveryDocuments has what a client learns about the server, by path.
var discoveryDocuments = func() map[string]any {
	documents := fieldMap{"/version": fieldMap{"gitVersion": "v1.37.0"}, "/api": metav1.APIVersions{Versions: []string{"v1"}}}
	groups, resources, schemas, operations := []metav1.APIGroup{}, map[string][]metav1.APIResource{}, fieldMap{}, fieldMap{}
	for kind, apiVersion := range servedKinds {
		served := schema.FromAPIVersionAndKind(apiVersion, kind)
		hasNamespace := !slices.Contains(kindsWithoutNamespace, kind)
		resources[apiVersion] = append(resources[apiVersion], metav1.APIResource{Name: pluralOf(kind), Kind: kind, Namespaced: hasNamespace})
		// This tells Helm that the server validates fields.
		operations["/"+kind] = fieldMap{"patch": fieldMap{
			"x-kubernetes-group-version-kind": fieldMap{"group": served.Group, "version": served.Version, "kind": kind},
			"parameters":                      []fieldMap{{"name": "fieldValidation", "in": "query"}},
		}}
	}
	for apiVersion, kinds := range resources {
		path := "api/v1"
		if group, version, found := strings.Cut(apiVersion, "/"); found {
			only := metav1.GroupVersionForDiscovery{GroupVersion: apiVersion, Version: version}
			groups = append(groups, metav1.APIGroup{Name: group, Versions: []metav1.GroupVersionForDiscovery{only}, PreferredVersion: only})
			path = "apis/" + apiVersion
		}
		documents["/"+path] = metav1.APIResourceList{GroupVersion: apiVersion, APIResources: kinds}
		documents["/openapi/v3/"+path] = fieldMap{"paths": operations}
		schemas[path] = fieldMap{"serverRelativeURL": "/openapi/v3/" + path}
	}
	documents["/apis"], documents["/openapi/v3"] = metav1.APIGroupList{Groups: groups}, fieldMap{"paths": schemas}
	return documents
}()
