package main

import (
	"testing"

	releasev1 "helm.sh/helm/v4/pkg/release/v1"
)

func TestARevisionLosesOnlyTheObjectsAndHooksOfGoneKinds(t *testing.T) {
	const gone = "{apiVersion: old.example.com/v1, kind: Scrape, metadata: {name: web}}"
	const other = "{apiVersion: new.example.com/v1, kind: Scrape, metadata: {name: web}}"
	document := func(text string) string { return "---\n# Source: chart\n" + text + "\n" }
	earlier := []*releasev1.Hook{{Manifest: document(gone)}, {Manifest: document(other)}}
	list := "{apiVersion: v1, kind: List, items: [" + gone + ", " + other + "]}"
	revision := &releasev1.Release{Manifest: document(gone) + document(other) + document(list), Hooks: earlier}

	if err := (goneKinds{"Scrape.old.example.com"}).fromRevision(revision); err != nil {
		t.Fatal(err)
	}

	if revision.Manifest != document(other)+"---\napiVersion: new.example.com/v1\nkind: Scrape\nmetadata:\n  name: web\n" {
		t.Errorf("the manifest is %q", revision.Manifest)
	}
	if len(revision.Hooks) != 1 || revision.Hooks[0].Manifest != document(other) {
		t.Errorf("the hooks are %v", revision.Hooks)
	}
	if earlier[0].Manifest != document(gone) {
		t.Error("the earlier revision was changed")
	}
}
