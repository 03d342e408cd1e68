package main

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"helm.sh/helm/v4/pkg/release/common"
	releasev1 "helm.sh/helm/v4/pkg/release/v1"
)

func TestWhichExistingObjectsAReleaseTakesOver(t *testing.T) {
	type example struct{ owner, failure, want string }
	cases := map[string]example{
		"one that it has left behind":         {ours, "", "chart"},
		"none of another release":             {ofAnother, "cannot be imported", "live"},
		"none of a namesake in another place": {ofNamesake, "cannot be imported", "live"},
		"none that Helm has not applied":      {"", "cannot be imported", "live"},
	}
	for _, isUpgrade := range []bool{false, true} {
		inWorlds(t, cases, func(w *world, each example) {
			if isUpgrade {
				w.deployed()
			}
			w.add(object("ConfigMap/web", each.owner, "data: {from: live}"))
			_, err := w.upgrade(objects{object("ConfigMap/web", "data: {from: chart}")})
			w.failsWith(err, each.failure)
			w.equal("the value", w.field("ConfigMap/web", "data", "from"), each.want)
		})
	}
}

func TestNothingChangesIfTheOperatorObjects(t *testing.T) {
	inWorld(t, func(w *world) {
		w.deployed(object("Service/old"))
		w.record(common.StatusFailed, object("Job/failed"))
		w.add(object("Job/failed", ours, jobFailed))
		w.objection = errors.New("not the plan")

		_, err := w.upgrade(objects{object("Service/new"), object("Job/migrate", hookFor("pre-upgrade"))})

		w.failsWith(err, "not the plan")
		w.equal("written", slices.Concat(w.sent("APPLY"), w.sent("DELETE")), names(nil))
		w.equal("revisions", w.statuses(), names{"deployed", "failed"})
	})
}

func TestWhichKeysOfOthersAnUpgradeKeeps(t *testing.T) {
	type example struct {
		before, byOthers, after string
		want                    map[string]any
	}
	cases := map[string]example{
		"one that the chart lacks":            {"data: {a: chart}", "data: {b: other}", "data: {a: new}", fieldMap{"a": "new", "b": "other"}},
		"one that the chart leaves empty":     {"data: {a: '', b: ''}", "data: {a: other}", "data: {a: '', b: ''}", fieldMap{"a": "other", "b": ""}},
		"none for which the chart has values": {"data: {a: chart}", "data: {a: other}", "data: {a: chart}", fieldMap{"a": "chart"}},
		"none that the chart filled itself":   {"data: {a: chart, b: chart}", "data: {c: other}", "data: {a: ''}", fieldMap{"a": "", "c": "other"}},
	}
	for _, needsPatch := range []bool{false, true} {
		inWorlds(t, cases, func(w *world, each example) {
			must(w.upgrade(objects{object("ConfigMap/web", each.before)}))
			w.edit("program", "ConfigMap/web", each.byOthers)
			if needsPatch {
				w.refuse(refused{"APPLY ConfigMap/web": duplicateKey})
			}
			must(w.upgrade(objects{object("ConfigMap/web", each.after)}))
			w.equal("data", w.field("ConfigMap/web", "data"), each.want)
		})
	}
}

func TestWhichCABundlesAreLeftToTheirInjector(t *testing.T) {
	// The manifest with a bundle, and the fields of the injector.
	kinds := map[string][2]string{
		"APIService/web":                     {"spec: {caBundle: %s}", "{'f:spec': {'f:caBundle': {}}}"},
		"CustomResourceDefinition/web":       {"spec: {conversion: {webhook: {clientConfig: {caBundle: %s}}}}", "{'f:spec': {'f:conversion': {'f:webhook': {'f:clientConfig': {'f:caBundle': {}}}}}}"},
		"ValidatingWebhookConfiguration/web": {"webhooks: [{name: a, clientConfig: {}}, {name: b, clientConfig: {caBundle: %s}}]", `{'f:webhooks': {'k:{"name":"b"}': {'f:clientConfig': {'f:caBundle': {}}}}}`},
	}
	type example struct {
		bundle, manager string
		isLeft          bool
	}
	inWorlds(t, map[string]example{
		"an empty one":          {"''", "injector", true},
		"a line break":          {"Cg==", "injector", true},
		"not the chart's":       {"Y2hhcnQ=", "injector", false},
		"not what Helm applied": {"''", "helm", false},
	}, func(w *world, each example) {
		for name, kind := range kinds {
			with := func(bundle string) *unstructured.Unstructured { return object(name, fmt.Sprintf(kind[0], bundle)) }
			w.add(merged(with("bGl2ZQ=="), fmt.Sprintf("metadata: {managedFields: [{manager: %s, fieldsV1: %s}]}", each.manager, kind[1])))
			applied := w.build(with(each.bundle))[0]

			left := must(leaveFilled(applied))

			w.succeeds(left.during(func() error {
				w.equal(name+" is patched with the live bundle", strings.Contains(manifestOf(contentOf(applied)), "bGl2ZQ=="), each.isLeft)
				return nil
			}))
			w.equal(name+" is applied with a bundle", strings.Contains(manifestOf(contentOf(applied)), "caBundle"), !each.isLeft)
		}
	})
}

var (
	duplicateKey  = &apierrors.StatusError{ErrStatus: metav1.Status{Code: 500, Message: "failed to create typed patch object: duplicate entries"}}
	invalid       = apierrors.NewInvalid(schema.GroupKind{Kind: "StatefulSet"}, "db", nil)
	quotaConflict = apierrors.NewConflict(schema.GroupResource{Resource: "resourcequotas"}, "pods", errors.New("modified"))
)

func TestWhichRefusalsOfServerSideApplyAreRepaired(t *testing.T) {
	conflict := apierrors.NewConflict(schema.GroupResource{Resource: "statefulsets"}, "db", errors.New("modified"))
	type refusals = []*apierrors.StatusError
	type example struct {
		apply, patch    refusals
		failure, method string
	}
	inWorlds(t, map[string]example{
		"a duplicate key":                    {apply: refusals{duplicateKey}, method: "csa"},
		"a duplicate key and a default":      {apply: refusals{duplicateKey}, patch: refusals{invalid, nil}, method: "csa"},
		"a default against the manifest":     {apply: refusals{invalid, nil}, method: "ssa"},
		"a quota that changed meanwhile":     {apply: refusals{quotaConflict, nil}, method: "ssa"},
		"no other conflict":                  {apply: refusals{conflict, nil}, failure: "StatefulSet db: Operation cannot be fulfilled", method: "ssa"},
		"no missing right":                   {apply: refusals{forbidden}, failure: "no rights", method: "ssa"},
		"no invalid manifest":                {apply: refusals{invalid, nil}, patch: refusals{invalid}, failure: "is invalid", method: "ssa"},
		"no duplicate key in an invalid one": {apply: refusals{duplicateKey}, patch: refusals{invalid}, failure: "is invalid", method: "csa"},
	}, func(w *world, each example) {
		w.deployed(object("StatefulSet/db", "spec: {serviceName: old}"), object("Service/old"))
		w.refusals["APPLY StatefulSet/db"], w.refusals["PATCH StatefulSet/db"] = each.apply, each.patch

		_, err := w.upgrade(objects{object("StatefulSet/db", "spec: {paused: true, serviceName: new}"), object("Database/later")})

		w.failsWith(err, each.failure)
		w.equal("is applied", w.field("StatefulSet/db", "spec", "serviceName") == "new", err == nil)
		w.equal("a later object is applied", w.objects["Database/later"] != nil, true)
		w.equal("deleted", w.deleted(), onlyIf(err == nil, "Service/old"))
		w.equal("recorded method", must(w.storage().Last(releaseName)).(*releasev1.Release).ApplyMethod, each.method)
	})
}

func TestAnObjectWithADuplicateKeyIsCreated(t *testing.T) {
	inWorld(t, func(w *world) {
		w.refuse(refused{"APPLY Service/web": duplicateKey})
		must(w.upgrade(objects{object("Service/web", "spec: {type: NodePort}")}))
		w.equal("type", w.field("Service/web", "spec", "type"), "NodePort")
	})
}

func TestOnlyOnDeleteDropsTheRollingUpdateOfAStatefulSet(t *testing.T) {
	type example struct {
		name, strategy string
		stays          bool
	}
	inWorlds(t, map[string]example{
		"OnDelete":      {"StatefulSet/db", "OnDelete", false},
		"RollingUpdate": {"StatefulSet/db", "RollingUpdate", true},
		"another kind":  {"Database/db", "OnDelete", true},
	}, func(w *world, each example) {
		w.add(object(each.name, "spec: {updateStrategy: {type: RollingUpdate, rollingUpdate: {partition: 0}}}"))
		w.refusals["APPLY "+each.name] = []*apierrors.StatusError{invalid, nil}
		_, err := w.client().Create(w.build(object(each.name, "spec: {updateStrategy: {type: "+each.strategy+"}}")))
		w.equal("it is repaired", err == nil, each.name == "StatefulSet/db")
		w.equal("it stays", w.field(each.name, "spec", "updateStrategy", "rollingUpdate") != nil, each.stays)
	})
}

func TestAnUpgradeRemovesFieldsThatHelm3WroteAndKeepsThoseOfOthers(t *testing.T) {
	inWorld(t, func(w *world) {
		old := w.record(common.StatusDeployed, object("ConfigMap/web", "data: {stays: chart, goes: chart}"))
		old.ApplyMethod = ""
		w.succeeds(w.storage().Update(old))
		w.add(object("ConfigMap/web", "metadata: {managedFields: [{manager: helm, operation: Update, apiVersion: v1, fieldsType: FieldsV1, fieldsV1: {'f:data': {}}}]}"))
		w.edit("helm", "ConfigMap/web", ours, "data: {stays: chart, goes: chart}")
		w.edit("program", "ConfigMap/web", "data: {added: other}")

		must(w.upgrade(objects{object("ConfigMap/web", "data: {stays: chart}"), object("Service/new")}))

		w.equal("data", w.field("ConfigMap/web", "data"), fieldMap{"stays": "chart", "added": "other"})
	})
}

func TestPodsReturnToTheDefaultAccount(t *testing.T) {
	type example struct {
		before, after string
		want          any
	}
	inWorlds(t, map[string]example{
		"if the name is left out":       {"serviceAccountName: web", "hostname: web", fieldMap{"hostname": "web", "serviceAccount": "", "serviceAccountName": ""}},
		"if the old field is left out":  {"serviceAccount: web", "hostname: web", fieldMap{"hostname": "web", "serviceAccount": "", "serviceAccountName": ""}},
		"not if another one is named":   {"serviceAccountName: web", "serviceAccountName: api", fieldMap{"serviceAccountName": "api"}},
		"not if the chart never had it": {"hostname: web", "hostname: web", fieldMap{"hostname": "web"}},
	}, func(w *world, each example) {
		for _, pods := range []string{each.before, each.after} {
			must(w.upgrade(objects{object("Deployment/web", "spec: {paused: true, template: {spec: {"+pods+"}}}")}))
		}
		w.equal("the spec of the pods", w.field("Deployment/web", "spec", "template", "spec"), each.want)
	})
}

func TestOnlyTheServicesOfABlueGreenRolloutKeepTheirVersion(t *testing.T) {
	rollout := object("Rollout/web", "spec: {strategy: {blueGreen: {activeService: active, previewService: preview}}}")
	type example struct {
		name    string
		rollout *unstructured.Unstructured
		keeps   bool
	}
	inWorlds(t, map[string]example{
		"the active one":             {"Service/active", rollout, true},
		"the preview":                {"Service/preview", rollout, true},
		"no other Service":           {"Service/other", rollout, false},
		"none in another namespace":  {"Service/bank/active", rollout, false},
		"no other kind":              {"Database/active", rollout, false},
		"none of another controller": {"Service/active", merged(rollout, "{apiVersion: example.com/v1, kind: Database}"), false},
	}, func(w *world, each example) {
		w.add(object(each.name, ours, "spec: {selector: {rollouts-pod-template-hash: blue}}"))
		content := w.build(object(each.name), each.rollout)

		must(w.client().Update(nil, content))

		applied := slices.IndexFunc(contentOf(content[0]).GetManagedFields(), func(entry metav1.ManagedFieldsEntry) bool {
			return entry.Manager == "helm" && strings.Contains(entry.FieldsV1.String(), rolloutHash)
		})
		w.equal("the version is applied", applied >= 0, each.keeps)
	})
}

func TestAKindIsAppliedWhenTheOneBeforeIsDone(t *testing.T) {
	inWorld(t, func(w *world) {
		// The second attempt comes after a pause.
		w.refusals["APPLY ServiceAccount/web"] = []*apierrors.StatusError{quotaConflict, nil}
		must(w.client().Create(w.build(object("ServiceAccount/web"), object("Deployment/web"))))
		w.equal("applied", w.sent("APPLY"), names{"ServiceAccount/web", "ServiceAccount/web", "Deployment/web"})
	})
}

func TestAnObjectIsNotAppliedIfItsFieldsOfOthersCannotBeRead(t *testing.T) {
	rollout := object("Rollout/web", "spec: {strategy: {blueGreen: {activeService: web}}}")
	inWorlds(t, map[string]objects{
		"a placeholder":        {object("Secret/web", "data: {a: ''}")},
		"a blue-green Service": {object("Service/web"), rollout},
	}, func(w *world, content objects) {
		name := keyOfObject(content[0])
		must(w.upgrade(nil))
		must(w.upgrade(content))
		w.refuse(refused{"GET " + name: unavailable})
		w.requests = nil
		_, err := w.upgrade(content)
		w.failsWith(err, "no answer")
		w.equal("applied", w.sent("APPLY"), names(nil))
	})
}

func TestOnlyTheNamedObjectsAreAppliedAheadOfATool(t *testing.T) {
	type example struct {
		name, failure string
		applied       names
	}
	inWorlds(t, map[string]example{
		"one of the revision": {"batch/Job/shop/seed", "", names{"Job/seed"}},
		"one that fails":      {"batch/Job/shop/fails", "status: Failed", names{"Job/fails"}},
		"an unknown one":      {"batch/Job/bank/seed", "does not serve", nil},
	}, func(w *world, each example) {
		w.deployed(object("Service/old"))
		w.record(common.StatusPendingUpgrade, object("Job/seed"), object("Job/fails"))
		w.results["Job/fails"] = jobFailed
		_, err := w.run(applySome, "2", "--object="+each.name)
		w.failsWith(err, each.failure)
		w.equal("applied", w.sent("APPLY"), each.applied)
		w.equal("deleted", w.deleted(), names(nil))
		for _, name := range each.applied {
			w.equal("it is the release's", w.client().owns(w.objects[name]), true)
		}
	})
}
