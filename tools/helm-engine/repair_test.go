package main

import (
	"testing"

	"helm.sh/helm/v4/pkg/release/common"
	releasev1 "helm.sh/helm/v4/pkg/release/v1"
)

func TestARepairTouchesOnlyWhatHasDrifted(t *testing.T) {
	inWorld(t, func(w *world) {
		const data = "data: {drifted: chart, permitted: chart}"
		must(w.upgrade(objects{object("ConfigMap/web", data), object("ConfigMap/bank/web", data), object("Job/migrate")}))
		w.remove("Job/migrate")
		w.edit("kubectl", "ConfigMap/web", "data: {drifted: person, permitted: person}")
		w.requests = nil

		must(w.rollback(1, "--repair", "--only=ConfigMap/web", `--spare={"kind": "ConfigMap", "name": "web", "path": ["data", "permitted"], "value": "person"}`))

		w.equal("applied", w.sent("APPLY"), names{"ConfigMap/web"})
		w.equal("deleted", w.deleted(), names(nil))
		w.equal("data", w.field("ConfigMap/web", "data"), fieldMap{"drifted": "chart", "permitted": "person"})
		manifest := func(revision int) string {
			return must(w.storage().Get(releaseName, revision)).(*releasev1.Release).Manifest
		}
		w.equal("the record", manifest(2), manifest(1))
	})
}

func TestTheStepsAroundAPinRepairOnlyWhatHasDrifted(t *testing.T) {
	inWorld(t, func(w *world) {
		const data = "data: {drifted: chart, permitted: chart}"
		content := objects{object("ConfigMap/web", data), object("ConfigMap/other", data)}
		must(w.upgrade(content))
		w.edit("kubectl", "ConfigMap/web", "data: {drifted: person, permitted: person}")
		w.record(common.StatusPendingRollback, content...)
		w.requests = nil
		repair := names{"2", "--repair", "--only=ConfigMap/web", `--spare={"kind": "ConfigMap", "name": "web", "path": ["data", "permitted"], "value": "person"}`}

		must(w.run(hooks, repair...))
		must(w.run(applySome, append(repair, "--object=/ConfigMap/shop/web", "--object=/ConfigMap/shop/other")...))

		w.equal("applied", w.sent("APPLY"), names{"ConfigMap/web"})
		w.equal("data", w.field("ConfigMap/web", "data"), fieldMap{"drifted": "chart", "permitted": "person"})
	})
}

func TestARepairFindsAClusterObjectWhoseManifestNamesANamespace(t *testing.T) {
	inWorld(t, func(w *world) {
		must(w.upgrade(objects{object("PersistentVolume/bank/web"), object("PersistentVolume/bank/other-web")}))
		w.requests = nil

		must(w.rollback(1, "--repair", "--only=PersistentVolume/bank/web"))

		w.equal("applied", w.sent("APPLY"), names{"PersistentVolume/web"})
	})
}
