package yamlfile

import (
	"fmt"
	"strings"

	"go.yaml.in/yaml/v4"
)

// Entry is a key or a list item as a file has it.
type Entry struct {
	Key   string // such as listeners[0].tls
	Line  int
	Text  string // of a single value
	Null  bool   // nothing at all, ~ or null
	Empty bool   // null, blank text, or a list or section with nothing in it
}

// Entries lists the keys of a text that [Decode] has accepted, parents first. It follows aliases and merges.
// [Decode] drops the null items of a list, so such an item has the same index as the next one.
func Entries(text []byte) []Entry {
	var doc yaml.Node
	text, err := plainText(text)
	if err != nil || yaml.Unmarshal(text, &doc) != nil || len(doc.Content) == 0 {
		return nil
	}
	return listChildren(doc.Content[0], "", map[string]bool{})
}

func followAlias(n *yaml.Node) *yaml.Node {
	for n.Kind == yaml.AliasNode && n.Alias != nil {
		n = n.Alias
	}
	return n
}

func listEntry(n *yaml.Node, key string, line int) []Entry {
	n = followAlias(n)
	below := listChildren(n, key, map[string]bool{})
	null := n.ShortTag() == "!!null"
	empty := null || len(below) == 0 && strings.TrimSpace(n.Value) == ""
	return append([]Entry{{key, line, n.Value, null, empty}}, below...)
}

// listChildren skips the keys in given, because a section's own keys win over merged ones.
func listChildren(n *yaml.Node, path string, given map[string]bool) (out []Entry) {
	if n = followAlias(n); n.Kind == yaml.SequenceNode {
		i := 0
		for _, item := range n.Content {
			entries := listEntry(item, fmt.Sprintf("%s[%d]", path, i), item.Line)
			if out = append(out, entries...); !entries[0].Null {
				i++
			}
		}
		return out
	}
	var merged []*yaml.Node
	for i := 0; i+1 < len(n.Content); i += 2 {
		switch key, value := n.Content[i], followAlias(n.Content[i+1]); {
		case key.ShortTag() == "!!merge" && value.Kind == yaml.SequenceNode:
			merged = append(merged, value.Content...)
		case key.ShortTag() == "!!merge":
			merged = append(merged, value)
		case !given[key.Value]:
			given[key.Value] = true
			out = append(out, listEntry(value, strings.TrimPrefix(path+"."+key.Value, "."), key.Line)...)
		}
	}
	for _, section := range merged {
		out = append(out, listChildren(section, path, given)...)
	}
	return out
}
