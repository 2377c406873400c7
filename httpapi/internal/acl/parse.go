package acl

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/hashicorp/hcl/hcl/ast"
	"github.com/hashicorp/hcl/hcl/strconv"
	"github.com/hashicorp/hcl/hcl/token"
)

// parse parses rules as users write them, in HCL 1 or JSON, as Consul does. It evaluates nothing, and
// rejects anything that is not a rule.
func parse(text string) (*rules, error) {
	if len(text) > MaxRules {
		return nil, fmt.Errorf("the rules have %d bytes, and the limit is %d; split them into several policies", len(text), MaxRules)
	}
	items, err := syntaxTree(text)
	if err != nil {
		return nil, err
	}
	r := newRules()
	seen := map[string]bool{}
	for _, item := range items.Items {
		at := lineOf(item)
		path, err := keysOf(item)
		if err != nil {
			return nil, err
		}
		kind := strings.ToLower(path[0])
		what := strings.TrimSuffix(kind, "_prefix")
		switch {
		case isComment(item):
		case slices.Contains(named, Resource(what)) || slices.Contains(ignoredNamed, what):
			err = r.addBlocks(at, kind, path[1:], item.Val)
		case kind != string(Operator) && kind != string(ACL) && !slices.Contains(ignoredPlain, kind):
			err = at.errorf("there is no rule %q; write key, session, agent, service or node, each also with _prefix, or operator or acl", excerpt(path[0]))
		case seen[kind]:
			err = at.errorf("%s is set twice", kind)
		default:
			seen[kind] = true
			err = r.addPlain(at, kind, item)
		}
		if err != nil {
			return nil, err
		}
	}
	return r, nil
}

// commentKey is the JSON property that holds a comment, except in the place of a rule's name.
const commentKey = `"//"`

func isComment(item *ast.ObjectItem) bool {
	return item.Keys[0].Token.JSON && item.Keys[0].Token.Text == commentKey
}

// addPlain adds a rule such as operator = "read".
func (r *rules) addPlain(at line, kind string, item *ast.ObjectItem) error {
	l, err := levelOf(kind, item)
	switch {
	case err != nil:
		return err
	case l == List:
		return at.errorf("%s can be read, write or deny", kind)
	case l != 0 && !slices.Contains(ignoredPlain, kind):
		r.plain[Resource(kind)] = l
	}
	return nil
}

// addBlocks adds the blocks of one kind. Their name may be a label or the key of a nested
// object, and at either level an object may be a list of objects.
func (r *rules) addBlocks(at line, kind string, labels []string, value ast.Node) error {
	if list, ok := value.(*ast.ListType); ok {
		for _, one := range list.List {
			if err := r.addBlocks(at, kind, labels, one); err != nil {
				return err
			}
		}
		if len(list.List) > 0 || len(labels) == 0 {
			return nil
		}
	}
	object, ok := value.(*ast.ObjectType)
	switch {
	case !ok || len(labels) > 1:
		return at.errorf(`%s takes one name and a block, as in %s "NAME" { policy = "read" }`, kind, kind)
	case len(labels) == 1:
		return r.addBlock(at, kind, labels[0], object.List)
	}
	for _, item := range object.List.Items {
		labels, err := keysOf(item)
		if err == nil {
			err = r.addBlocks(lineOf(item), kind, labels, item.Val)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// addBlock adds a rule such as key "a" { policy = "read" }.
func (r *rules) addBlock(at line, kind, name string, body *ast.ObjectList) error {
	what, isPrefix := strings.CutSuffix(kind, "_prefix")
	given := map[string]Level{}
	for _, item := range body.Items {
		if isComment(item) {
			continue
		}
		path, err := keysOf(item)
		if err != nil {
			return err
		}
		field := strings.ToLower(path[0])
		// Intentions belong to Consul's service mesh, which does not exist here.
		if field != "policy" && (field != "intentions" || what != string(Service) && what != "identity") {
			return lineOf(item).errorf("%s %q cannot have %q; it takes only policy", kind, excerpt(name), excerpt(path[0]))
		}
		if _, twice := given[field]; twice {
			return lineOf(item).errorf("%s is set twice", field)
		}
		if given[field], err = levelOf(field, item); err != nil {
			return err
		}
		if given[field] == List && what != string(Key) {
			return lineOf(item).errorf("list applies only to keys; %s can be read, write or deny", kind)
		}
	}
	switch l := given["policy"]; {
	case l == 0:
		return at.errorf(`%s %q has no policy; write policy = "read", "write" or "deny"`, kind, excerpt(name))
	case slices.Contains(ignoredNamed, what):
	case isPrefix:
		r.add(r.prefix, Resource(what), name, l)
	default:
		r.add(r.exact, Resource(what), name, l)
	}
	return nil
}

// levelOf parses the value of field = "read". An empty string yields the zero Level.
func levelOf(field string, item *ast.ObjectItem) (Level, error) {
	literal, ok := item.Val.(*ast.LiteralType)
	if !ok || len(item.Keys) > 1 || literal.Token.Type != token.STRING {
		return 0, lineOf(item).errorf(`%s takes a level in quotes, as in %s = "read"`, field, field)
	}
	word, err := textOf(literal.Token)
	if err != nil {
		return 0, lineOf(item).errorf("%w", err)
	}
	l, ok := levels[strings.ToLower(word)]
	if !ok && word != "" {
		return 0, lineOf(item).errorf("%s is %q; it can be read, write, deny, or list for keys", field, excerpt(word))
	}
	return l, nil
}

// keysOf returns the words in front of an item's value; there is at least one.
func keysOf(item *ast.ObjectItem) ([]string, error) {
	keys := make([]string, len(item.Keys))
	for i, key := range item.Keys {
		var err error
		if keys[i], err = textOf(key.Token); err != nil {
			return nil, lineOf(item).errorf("%w", err)
		}
	}
	return keys, nil
}

// textOf returns the text of an identifier or string. Unlike Token.Value it does not panic.
func textOf(t token.Token) (text string, err error) {
	switch {
	case t.Type != token.STRING, t.Text == "": // The latter is JSON's null.
		return t.Text, nil
	case t.JSON:
		err = json.Unmarshal([]byte(t.Text), &text)
	default:
		text, err = strconv.Unquote(t.Text)
	}
	if err == nil && !utf8.ValidString(text) {
		err = errors.New("it is not UTF-8")
	}
	if err != nil {
		return "", fmt.Errorf("the string %q cannot be read: %w", excerpt(t.Text), err)
	}
	return text, nil
}

// line is a line number in the rules.
type line int

// lineOf returns the line on which an item begins. In JSON the keys have no position, but the colons do.
func lineOf(item *ast.ObjectItem) line { return line(max(item.Pos().Line, item.Assign.Line)) }

func (l line) errorf(format string, args ...any) error {
	return fmt.Errorf("line %d: %w", l, fmt.Errorf(format, args...))
}

const maxExcerpt = 120

// excerpt returns as much of a caller's text as an error may repeat.
func excerpt(text string) string {
	if text = WithoutSecrets(text); len(text) <= maxExcerpt {
		return text
	}
	return strings.ToValidUTF8(text[:maxExcerpt], "") + "..."
}
