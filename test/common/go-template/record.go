// Records what Go's text/template makes of each template in cases.txt, with the data and functions that Swarm has:
//
//	cd test/common/go-template && go run record.go > recorded.json
package main

import (
	"encoding/json"
	"os"
	"strings"
	"text/template"
)

func main() {
	data := map[string]any{
		"Service": map[string]any{"Name": "web", "Labels": map[string]string{"tier": "front", "a.b": "dotted", "empty": ""}},
		"Task":    map[string]any{"Slot": "3"},
	}
	functions := template.FuncMap{"join": func(s ...string) string { return strings.Join(s[1:], s[0]) }}
	cases, err := os.ReadFile("cases.txt")
	if err != nil {
		panic(err)
	}
	// A template that fails is recorded as null.
	results := map[string]*string{}
	for _, line := range strings.Split(strings.TrimSpace(string(cases)), "\n") {
		text := strings.ReplaceAll(line, "⏎", "\n")
		results[text] = nil
		var out strings.Builder
		t, err := template.New("").Option("missingkey=error").Funcs(functions).Parse(text)
		if err == nil && t.Execute(&out, data) == nil {
			result := out.String()
			results[text] = &result
		}
	}
	encoder := json.NewEncoder(os.Stdout)
	encoder.SetEscapeHTML(false)
	encoder.SetIndent("", "  ")
	if err := encoder.Encode(results); err != nil {
		panic(err)
	}
}
