package acl

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/gohcl"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	hcljson "github.com/hashicorp/hcl/v2/json"
)

// storedPolicy is the record of a policy. Agents of every version enforce Rules, which is in HCL 2. Earlier
// versions store the user's text there. This version parses the text as HCL 1, stores a plain rendering of
// the result in Rules so that old and new members agree, and keeps the text in Source.
type storedPolicy struct {
	ID, Name, Description, Rules string
	Source                       *string  `json:",omitempty"`
	Datacenters                  []string `json:",omitempty"`
}

// MarshalJSON returns the record of a policy.
func (p *Policy) MarshalJSON() ([]byte, error) {
	s := storedPolicy{ID: p.ID, Name: p.Name, Description: p.Description, Rules: p.enforced, Datacenters: p.Datacenters}
	if p.Rules != p.enforced {
		s.Source = &p.Rules
	}
	return json.Marshal(s)
}

// UnmarshalJSON reads the record of a policy, without parsing its rules.
func (p *Policy) UnmarshalJSON(text []byte) error {
	var s storedPolicy
	if err := json.Unmarshal(text, &s); err != nil {
		return err
	}
	p.ID, p.Name, p.Description, p.Datacenters = s.ID, s.Name, s.Description, s.Datacenters
	if p.Rules, p.enforced = s.Rules, s.Rules; s.Source != nil {
		p.Rules = *s.Source
	}
	return nil
}

// noRules is the rendering of a policy without rules.
const noRules = "{}\n"

// storedRules parses the rules of a policy that was read from its record. Earlier versions ignore
// Datacenters, so a policy for other datacenters is stored without rules. They are parsed from the source
// instead, because they take effect if the datacenter is renamed.
func (p *Policy) storedRules() (*rules, error) {
	if len(p.Datacenters) > 0 && p.enforced == noRules {
		return parse(p.Rules)
	}
	return parseStored(p.enforced)
}

// tokenFields is a Token without its methods.
type tokenFields Token

// storedToken is the record of a token. A version without roles can restore a snapshot that has them, and
// would then enforce a token's own policies without the deny rules of its roles. A token with roles
// therefore stores its policies in PoliciesBesideRoles, and has no rights in such a version.
type storedToken struct {
	*tokenFields
	PoliciesBesideRoles []string `json:",omitempty"`
}

// MarshalJSON returns the record of a token.
func (t *Token) MarshalJSON() ([]byte, error) {
	s := storedToken{tokenFields: new(tokenFields(*t))}
	if len(t.Roles) > 0 {
		s.Policies, s.PoliciesBesideRoles = nil, t.Policies
	}
	return json.Marshal(s)
}

// UnmarshalJSON reads the record of a token.
func (t *Token) UnmarshalJSON(text []byte) error {
	s := storedToken{tokenFields: (*tokenFields)(t)}
	err := json.Unmarshal(text, &s)
	t.Policies = append(t.Policies, s.PoliciesBesideRoles...)
	return err
}

// render returns rules in the JSON form of HCL 2, in which names are literal.
func (r *rules) render() (string, error) {
	all := map[string]any{}
	for suffix, kinds := range map[string]map[Resource]map[string]Level{"": r.exact, "_prefix": r.prefix} {
		for what, names := range kinds {
			blocks := map[string]any{}
			for name, l := range names {
				blocks[name] = map[string]string{"policy": l.String()}
			}
			all[string(what)+suffix] = blocks
		}
	}
	for what, l := range r.plain {
		all[string(what)] = l.String()
	}
	var text strings.Builder
	enc := json.NewEncoder(&text)
	enc.SetEscapeHTML(false)
	if err := enc.Encode(all); err != nil {
		return "", err
	}
	stored := beforeDelimiter.ReplaceAllStringFunc(text.String(), escapeFirst)
	if len(stored) > MaxRules {
		return "", fmt.Errorf("the rules take %d bytes when stored, and the limit is %d; split them into several policies", len(stored), MaxRules)
	}
	if back, err := parseStored(stored); err != nil || !reflect.DeepEqual(r, back) {
		return "", errors.New("they cannot be stored without changing their meaning; look for unusual characters in names")
	}
	return stored, nil
}

// beforeDelimiter matches a character outside ASCII and the quote or backslash after it. HCL 2 scans
// JSON by grapheme clusters, so it overlooks a delimiter that follows a character such as U+0600.
var beforeDelimiter = regexp.MustCompile(`[^[:ascii:]]["\\]`)

// escapeFirst writes the first character of a text as a JSON escape.
func escapeFirst(text string) string {
	first, size := utf8.DecodeRuneInString(text)
	var escaped []byte
	for _, unit := range utf16.AppendRune(nil, first) {
		escaped = fmt.Appendf(escaped, `\u%04x`, unit)
	}
	return string(escaped) + text[size:]
}

// storedSchema lists what stored rules may contain.
var storedSchema = func() *hcl.BodySchema {
	s := &hcl.BodySchema{}
	kinds := slices.Clone(ignoredNamed)
	for _, what := range named {
		kinds = append(kinds, string(what))
	}
	for _, kind := range kinds {
		for _, suffix := range []string{"", "_prefix"} {
			s.Blocks = append(s.Blocks, hcl.BlockHeaderSchema{Type: kind + suffix, LabelNames: []string{"name"}})
		}
	}
	for _, name := range append([]string{string(Operator), string(ACL)}, ignoredPlain...) {
		s.Attributes = append(s.Attributes, hcl.AttributeSchema{Name: name})
	}
	return s
}()

// parseStored reads the Rules of a stored policy.
func parseStored(text string) (*rules, error) {
	file, err := storedFile(text)
	if err != nil {
		return nil, err
	}
	body, diags := file.Body.Content(storedSchema)
	if diags.HasErrors() {
		return nil, diags[0]
	}
	r := newRules()
	for _, block := range body.Blocks {
		what, isPrefix := strings.CutSuffix(block.Type, "_prefix")
		if !slices.Contains(named, Resource(what)) {
			continue
		}
		attributes, diags := block.Body.JustAttributes()
		if diags.HasErrors() {
			return nil, diags[0]
		}
		l, err := storedLevel(attributes["policy"])
		if err != nil {
			return nil, err
		}
		to := r.exact
		if isPrefix {
			to = r.prefix
		}
		r.add(to, Resource(what), block.Labels[0], l)
	}
	for _, what := range []Resource{Operator, ACL} {
		if a := body.Attributes[string(what)]; a != nil {
			if r.plain[what], err = storedLevel(a); err != nil {
				return nil, err
			}
		}
	}
	return r, nil
}

func storedLevel(a *hcl.Attribute) (Level, error) {
	if a == nil {
		return 0, errors.New("a rule has no policy")
	}
	var word string
	if diags := gohcl.DecodeExpression(a.Expr, nil, &word); diags.HasErrors() {
		return 0, diags[0]
	}
	if levels[word] == 0 {
		return 0, line(a.Range.Start.Line).errorf("%q is not a level", excerpt(word))
	}
	return levels[word], nil
}

// storedFile parses HCL 2 after making sure that this is cheap: a record may come from a snapshot.
func storedFile(text string) (*hcl.File, error) {
	if len(text) > MaxRules {
		return nil, fmt.Errorf("the rules have more than %d bytes", MaxRules)
	}
	src, bound := []byte(text), boundExpressions
	if isJSON(text) {
		bound = boundNesting
	}
	if err := bound(src); err != nil {
		return nil, err
	}
	var file *hcl.File
	var diags hcl.Diagnostics
	if isJSON(text) {
		file, diags = hcljson.Parse(src, "rules")
	} else {
		file, diags = hclsyntax.ParseConfig(src, "rules", hcl.InitialPos)
	}
	if diags.HasErrors() {
		return nil, diags[0]
	}
	return file, nil
}

// maxRuleTokens limits the lexical tokens of one stored rule, and thus its depth. String literals do not
// count.
const maxRuleTokens = 256

var (
	hugeNumber   = regexp.MustCompile(`[eE][+-]?[0-9]{3}`)
	errTooCostly = errors.New("a rule is too costly to evaluate")
)

// boundExpressions rejects a rule that is very long, or has nested loops, arithmetic or a huge number.
func boundExpressions(src []byte) error {
	tokens, diags := hclsyntax.LexConfig(src, "rules", hcl.InitialPos)
	if diags.HasErrors() {
		return diags[0]
	}
	depth, count, loops := 0, 0, 0
	for _, t := range tokens {
		switch t.Type {
		case hclsyntax.TokenNewline, hclsyntax.TokenComment:
			if depth == 0 && bytes.HasSuffix(t.Bytes, []byte("\n")) {
				count, loops = 0, 0
			}
			continue
		case hclsyntax.TokenQuotedLit, hclsyntax.TokenStringLit:
			continue
		case hclsyntax.TokenOBrace, hclsyntax.TokenOBrack, hclsyntax.TokenOParen, hclsyntax.TokenOHeredoc, hclsyntax.TokenTemplateInterp, hclsyntax.TokenTemplateControl:
			depth++
		case hclsyntax.TokenCBrace, hclsyntax.TokenCBrack, hclsyntax.TokenCParen, hclsyntax.TokenCHeredoc, hclsyntax.TokenTemplateSeqEnd:
			depth--
		case hclsyntax.TokenPlus, hclsyntax.TokenMinus, hclsyntax.TokenStar, hclsyntax.TokenSlash, hclsyntax.TokenPercent:
			return errTooCostly // Arithmetic can turn any string into a huge number.
		case hclsyntax.TokenNumberLit:
			if hugeNumber.Match(t.Bytes) {
				return errTooCostly
			}
		case hclsyntax.TokenIdent:
			if string(t.Bytes) == "for" {
				loops++
			}
		}
		if count++; count > maxRuleTokens || loops > 1 || depth < 0 {
			return errTooCostly
		}
	}
	return nil
}

// boundNesting rejects JSON that nests deeply or has a huge number.
func boundNesting(src []byte) error {
	d := json.NewDecoder(bytes.NewReader(src))
	d.UseNumber()
	for depth := 0; ; {
		t, err := d.Token()
		if err != nil {
			return err
		}
		switch t {
		case json.Delim('{'), json.Delim('['):
			depth++
		case json.Delim('}'), json.Delim(']'):
			depth--
		}
		if n, ok := t.(json.Number); depth > maxRuleTokens || ok && hugeNumber.MatchString(string(n)) {
			return errTooCostly
		}
		if depth == 0 {
			return nil
		}
	}
}
