package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/spf13/pflag"
	"sigs.k8s.io/kustomize/kyaml/yaml"
	kubeyaml "sigs.k8s.io/yaml"
)

var (
	documentStart = regexp.MustCompile(`(?m)^---`)
	lineBreak     = regexp.MustCompile("\r\n|[\r\n\u0085\u2028\u2029]")
	// What can stand before the text of a scalar: an anchor, a tag, and a quote or the first line of a block.
	scalarStart = regexp.MustCompile(`^(?:[&!]\S*\s+)*(?:["']|[|>].*\s+)?`)
)

// Images puts the images into a chart's manifests that the plan names. For the helm program, the post-renderer in
// operator/lockflight/adapters/post_renderer.py does the same. Both have to give the same objects.
//
// It is no post-renderer, because Helm rewrites all manifests for one, which changes some blocks of text.
type images struct {
	// References has what to apply instead, by image as the chart names it.
	References map[string]string `json:"images"`
	// CustomResources has the fields with images, by API group and kind.
	CustomResources map[string][]string `json:"customResources"`
	// Found has the images to replace in the current document.
	found []*yaml.Node
}

// ImagesFlags reads the plan that `helm upgrade` gives to its post-renderer. Without one, no image is replaced.
func imagesFlags(flags *pflag.FlagSet) func() (*images, error) {
	name := flags.String("post-renderer", "", "")
	file := flags.String("post-renderer-args", "", "")
	return func() (*images, error) {
		planned := &images{}
		if *name == "" {
			return planned, nil
		}
		content, err := os.ReadFile(*file)
		if err == nil {
			err = json.Unmarshal(content, planned)
		}
		if err != nil {
			return nil, fmt.Errorf("the images of the plan cannot be read: %w", err)
		}
		return planned, nil
	}
}

// InManifest replaces images and changes no other character. It fails if one would still be deployed by its tag.
func (i *images) inManifest(manifest string) (string, error) {
	if len(i.References) == 0 {
		return manifest, nil
	}
	documents := documentStart.Split(manifest, -1)
	for index, document := range documents {
		replaced, err := i.inText(document)
		if err != nil {
			return "", err
		}
		if err := i.check(replaced); err != nil {
			return "", err
		}
		documents[index] = replaced
	}
	return strings.Join(documents, "---"), nil
}

func (i *images) inText(document string) (string, error) {
	var root yaml.Node
	if err := yaml.Unmarshal([]byte(document), &root); err != nil || len(root.Content) == 0 {
		return document, err
	}
	i.found = nil
	i.inDocument(root.Content[0])
	// From the end, so that the positions of the others stay valid.
	slices.SortFunc(i.found, func(one, other *yaml.Node) int {
		return cmp.Or(other.Line-one.Line, other.Column-one.Column)
	})
	breaks := lineBreak.FindAllStringIndex(document, -1)
	for _, node := range slices.Compact(i.found) {
		start := 0
		if node.Line > 1 {
			start = breaks[node.Line-2][1]
		}
		for range node.Column - 1 {
			_, size := utf8.DecodeRuneInString(document[start:])
			start += size
		}
		start += len(scalarStart.FindString(document[start:]))
		if rest, isLiteral := strings.CutPrefix(document[start:], node.Value); isLiteral {
			document = document[:start] + i.References[node.Value] + rest
		}
	}
	return document, nil
}

// Check reads the document as Kubernetes does, without aliases and merge keys. Nothing may be left to replace.
func (i *images) check(document string) error {
	var value any
	if err := kubeyaml.Unmarshal([]byte(document), &value); err != nil {
		return err
	}
	i.found = nil
	i.inDocument(nodeOf(value))
	if len(i.found) > 0 {
		return fmt.Errorf("image %s would be deployed by its tag, but the plan has its digest: "+
			"write it in the chart without YAML aliases, merge keys, and escapes", i.found[0].Value)
	}
	return nil
}

// NodeOf keeps objects, lists, and texts.
func nodeOf(value any) *yaml.Node {
	node := &yaml.Node{Kind: yaml.ScalarNode}
	switch value := value.(type) {
	case map[string]any:
		node.Kind = yaml.MappingNode
		for key, member := range value {
			node.Content = append(node.Content, nodeOf(key), nodeOf(member))
		}
	case []any:
		node.Kind = yaml.SequenceNode
		for _, item := range value {
			node.Content = append(node.Content, nodeOf(item))
		}
	case string:
		node.Value = value
	}
	return node
}

func (i *images) inDocument(node *yaml.Node) {
	i.inCustomResources(node, text(member(node, "apiVersion")), text(member(node, "kind")))
	i.inPods(node)
}

// InCustomResources finds images in a custom resource, or in a list of them. Every object with items is a list.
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
		i.find(node, strings.Split(path, ".")...)
	}
}

// InPods finds images in pod templates, wherever they are in an object.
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
			i.find(item, path...)
		}
	}
}

func (i *images) find(node *yaml.Node, path ...string) {
	for _, key := range path {
		node = member(node, key)
	}
	if node == nil || node.Kind != yaml.ScalarNode {
		return
	}
	if reference, found := i.References[node.Value]; found && reference != node.Value {
		i.found = append(i.found, node)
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
