package reference

import (
	"flag"
	"regexp"
	"strings"
	"testing"
	"text/template"
)

var (
	ruleTexts   = flag.String("rule-texts", "", "input file with one regular expression or template per line")
	ruleResults = flag.String("rule-results", "", "output file with one result per line")
)

// A ruleText is part of a prometheus-adapter rule: either a regular expression with names to match and a replacement,
// or a query template with its values.
type ruleText struct {
	Expression string
	Names      []string
	As         string
	Template   string
	Values     struct {
		Series            string
		LabelMatchers     string
		LabelValuesByName map[string]string
		GroupBy           string
		GroupBySlice      []string
	}
}

// A ruleResult holds a parse error, the expanded names (null for no match), an execution error, or the rendered template.
type ruleResult struct {
	Refused string    `json:"refused,omitempty"`
	Named   []*string `json:"named,omitempty"`
	Failed  string    `json:"failed,omitempty"`
	Filled  *string   `json:"filled,omitempty"`
}

func TestRules(t *testing.T) {
	mapLines(t, *ruleTexts, *ruleResults, func(line []byte) (any, error) {
		var text ruleText
		if err := decodeStrict(line, &text); err != nil {
			return nil, err
		}
		if text.Template != "" {
			return text.fill(), nil
		}
		return text.name(), nil
	})
}

func (r *ruleText) name() ruleResult {
	expression, err := regexp.Compile(r.Expression)
	if err != nil {
		return ruleResult{Refused: err.Error()}
	}
	var result ruleResult
	for _, name := range r.Names {
		var match *string
		if found := expression.FindStringSubmatchIndex(name); found != nil {
			expanded := string(expression.ExpandString(nil, r.As, name, found))
			match = &expanded
		}
		result.Named = append(result.Named, match)
	}
	return result
}

func (r *ruleText) fill() ruleResult {
	parsed, err := template.New("").Delims("<<", ">>").Parse(r.Template)
	if err != nil {
		return ruleResult{Refused: err.Error()}
	}
	var filled strings.Builder
	if err := parsed.Execute(&filled, r.Values); err != nil {
		return ruleResult{Failed: err.Error()}
	}
	text := filled.String()
	return ruleResult{Filled: &text}
}
