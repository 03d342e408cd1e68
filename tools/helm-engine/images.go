package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/pflag"
	"sigs.k8s.io/kustomize/kyaml/kio"
	"sigs.k8s.io/kustomize/kyaml/yaml"
	kubeyaml "sigs.k8s.io/yaml"

	"helm.sh/helm/v4/pkg/postrenderer"
)

// Images is Helm's post-renderer: it puts the images into a chart's manifests that the plan names. For the helm program,
// operator/lockflight/adapters/post_renderer.py does the same. Both have to give the same revision.
type images struct {
	// References has what to apply instead, by image as the chart names it.
	References map[string]string `json:"images"`
	// CustomResources has the fields with images, by API group and kind.
	CustomResources map[string][]string `json:"customResources"`
	// Replaced has the images that were replaced in the current document.
	replaced []string
}

// PostRendererFlags reads the post-renderer as `helm upgrade` does. The only one there is takes a file.
func postRendererFlags(flags *pflag.FlagSet) func() (postrenderer.PostRenderer, error) {
	name := flags.String("post-renderer", "", "")
	file := flags.String("post-renderer-args", "", "")
	return func() (postrenderer.PostRenderer, error) {
		if *name == "" {
			return nil, nil
		}
		content, err := os.ReadFile(*file)
		if err != nil {
			return nil, fmt.Errorf("the images of the plan cannot be read: %w", err)
		}
		planned := &images{}
		if err := json.Unmarshal(content, planned); err != nil {
			return nil, fmt.Errorf("the images of the plan cannot be read: %w", err)
		}
		return planned, nil
	}
}

// Run replaces images in manifests and changes nothing else. It fails if one would still be deployed by its tag.
func (i *images) Run(rendered *bytes.Buffer) (*bytes.Buffer, error) {
	objects, err := kio.ParseAll(rendered.String())
	if err != nil {
		return nil, err
	}
	for _, object := range objects {
		i.inDocument(object.YNode())
		if err := i.check(object); err != nil {
			return nil, err
		}
	}
	text, err := kio.StringAll(objects)
	return bytes.NewBufferString(text), err
}

// Check reads the document as Kubernetes does, without aliases and merge keys. Nothing may be left to replace.
func (i *images) check(document *yaml.RNode) error {
	if len(i.References) == 0 {
		return nil
	}
	written, err := document.String()
	if err != nil {
		return err
	}
	var value any
	if err := kubeyaml.Unmarshal([]byte(written), &value); err != nil {
		return err
	}
	plain := &yaml.Node{}
	if err := plain.Encode(value); err != nil {
		return err
	}
	i.replaced = nil
	i.inDocument(plain)
	if len(i.replaced) > 0 {
		return fmt.Errorf("image %s would be deployed by its tag, but the plan has its digest: "+
			"write it in the chart without YAML aliases and merge keys", i.replaced[0])
	}
	return nil
}

func (i *images) inDocument(node *yaml.Node) {
	i.inCustomResources(node, text(member(node, "apiVersion")), text(member(node, "kind")))
	i.inPods(node)
}

// InCustomResources replaces images in a custom resource, or in a list of them. Every object with items is a list.
func (i *images) inCustomResources(node *yaml.Node, version, kind string) {
	if items := member(node, "items"); items != nil {
		for _, item := range items.Content {
			itemVersion, itemKind := text(member(item, "apiVersion")), text(member(item, "kind"))
			if itemVersion == "" && itemKind == "" {
				itemVersion, itemKind = version, strings.TrimSuffix(kind, "List")
			}
			i.inCustomResources(item, itemVersion, itemKind)
		}
		return
	}
	group, _, found := strings.Cut(version, "/")
	if !found {
		group = ""
	}
	for _, path := range i.CustomResources[group+"/"+kind] {
		i.replace(node, strings.Split(path, ".")...)
	}
}

// InPods replaces images in pod templates, wherever they are in an object.
func (i *images) inPods(node *yaml.Node) {
	node = target(node)
	if node == nil {
		return
	}
	if node.Kind == yaml.MappingNode {
		for _, list := range []string{"containers", "initContainers", "ephemeralContainers"} {
			i.inList(member(node, list), "image")
		}
		i.inList(member(node, "volumes"), "image", "reference")
	}
	for _, part := range node.Content {
		i.inPods(part)
	}
}

func (i *images) inList(list *yaml.Node, path ...string) {
	if list = target(list); list != nil && list.Kind == yaml.SequenceNode {
		for _, item := range list.Content {
			i.replace(item, path...)
		}
	}
}

func (i *images) replace(node *yaml.Node, path ...string) {
	for _, key := range path {
		node = member(node, key)
	}
	if node == nil || node.Kind != yaml.ScalarNode {
		return
	}
	if reference, found := i.References[node.Value]; found && reference != node.Value {
		i.replaced = append(i.replaced, node.Value)
		node.Value = reference
		if node.Style&(yaml.FoldedStyle|yaml.LiteralStyle) != 0 {
			node.Style = yaml.DoubleQuotedStyle
		}
	}
}

// Member returns a field of an object, its own or a merged one: the last if there are several, nil if there is none.
func member(node *yaml.Node, key string) *yaml.Node {
	node = target(node)
	if node == nil || node.Kind != yaml.MappingNode {
		return nil
	}
	for at := len(node.Content) - 2; at >= 0; at -= 2 {
		name, value := target(node.Content[at]), target(node.Content[at+1])
		if name.Tag != yaml.MergeTag {
			if name.Value == key {
				return value
			}
			continue
		}
		sources := []*yaml.Node{value}
		if value != nil && value.Kind == yaml.SequenceNode {
			sources = value.Content
		}
		for _, source := range sources {
			if found := member(source, key); found != nil {
				return found
			}
		}
	}
	return nil
}

// Target follows an alias.
func target(node *yaml.Node) *yaml.Node {
	for node != nil && node.Kind == yaml.AliasNode {
		node = node.Alias
	}
	return node
}

func text(node *yaml.Node) string {
	if node == nil {
		return ""
	}
	return node.Value
}
