package conftext

import (
	"fmt"
	"regexp"
	"slices"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
)

// maxTokens limits the lexical tokens of a file, apart from comments and line breaks. HCL's parsers need many kilobytes
// of stack for each bracket or operator, and quadratic time for a list. A quoted element of a list has four tokens.
const maxTokens = 16384

var (
	hugeNumber = regexp.MustCompile(`[eE][+-]?[0-9]{3}|[0-9]{100}`)
	beforeLoop = []hclsyntax.TokenType{hclsyntax.TokenOBrack, hclsyntax.TokenOBrace, hclsyntax.TokenTemplateControl}
)

// checkCost returns an error if a file in either syntax would need much memory or time to parse and evaluate. It leaves
// all other mistakes to the parser.
func checkCost(name string, text []byte) error {
	tokens, _ := hclsyntax.LexConfig(text, name, hcl.InitialPos)
	count, previous := 0, hclsyntax.TokenNil
	for _, t := range tokens {
		if t.Type == hclsyntax.TokenComment || t.Type == hclsyntax.TokenNewline {
			continue
		}
		problem := ""
		switch count++; {
		case count > maxTokens:
			problem = fmt.Sprintf("the file has more than %d words and symbols", maxTokens)
		case t.Type == hclsyntax.TokenNumberLit && hugeNumber.Match(t.Bytes):
			problem = "the number is too large"
		case t.Type == hclsyntax.TokenIdent && string(t.Bytes) == "for" && slices.Contains(beforeLoop, previous):
			problem = "loops are not supported"
		}
		if problem != "" {
			return fmt.Errorf("%s:%d, column %d: %s; a value is a quoted string, a number, true, false, or a list of those",
				name, t.Range.Start.Line, t.Range.Start.Column, problem)
		}
		previous = t.Type
	}
	return nil
}
