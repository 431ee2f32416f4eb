// Go's text/template (https://pkg.go.dev/text/template) over JSON-like values. docs/templates.md lists the differences.
export { BUILTINS, type TemplateFunction } from './builtins.js'
export { TemplateError } from './error.js'
export { type Environment, execute } from './execute.js'
export { checkLength, joinValues, show } from './format.js'
export { parse, type Tree } from './parser.js'
