// The template engine, compared with Go's own (go-template/record.go), and its limits.
import { readFileSync } from 'node:fs'
import test from 'ava'
import { compile } from '../../src/common/go-template.js'
import {
  checkPayloadSyntax,
  checkTemplate,
  expandPayload,
  expandTemplate,
} from '../../src/common/rules/swarm-template.js'

const values = {
  Service: { Name: 'web', Labels: { tier: 'front', 'a.b': 'dotted', empty: '' } },
  Task: { Slot: '3' },
}
const functions = { env: () => '', secret: () => 'hush', config: () => '' }
const payload = (data: string | Buffer): Buffer => expandPayload('config c', Buffer.from(data), values, functions)

test("a template gives Go's result, or fails where Go fails", (t) => {
  const text = readFileSync('test/common/go-template/recorded.json', 'utf8')
  const recorded = Object.entries(JSON.parse(text) as Record<string, string | null>)
  t.true(recorded.length > 70)
  for (const [template, expected] of recorded)
    if (expected === null) t.throws(() => expandTemplate(template, values), { code: 'badTemplate' }, template)
    else t.is(expandTemplate(template, values), expected, template)
})

test('with --format, null and missing values are empty', (t) => {
  const container = { Config: { Entrypoint: null, Labels: null }, State: { Running: true } }
  t.is(compile('{{if and .Config.Entrypoint .State.Running}}yes{{else}}no{{end}}')(container), 'no')
  t.is(compile('{{if and .Config.None .State.Running}}yes{{else}}no{{end}}')(container), 'no')
  t.is(compile('{{eq (index .Config.Labels "none") ""}}')(container), 'true')
})

test('output, steps and nesting are bounded', (t) => {
  const cases: readonly [string, RegExp][] = [
    [`{{range 10000}}${'x'.repeat(100)}{{end}}`, /longer than 512000 bytes/],
    ['{{range 1000000}}{{range 1000000}}{{end}}{{end}}', /more than 1000000 steps/],
    ['{{$s := "x"}}{{range 99}}{{$s = print $s $s}}{{end}}', /more than 1000000 steps/],
    ['{{printf "%999999999d" 1}}', /a string is longer than/],
    ['{{define "r"}}{{if 1}}{{template "r"}}{{end}}{{end}}{{template "r"}}', /maximum template depth/],
    [`{{${'('.repeat(100_000)}}}`, /levels deep/],
    ['{{if 1}}'.repeat(50_000), /levels deep/],
    [`{{print ${'1 '.repeat(200_000)}}}`, /more than 10000 arguments/],
  ]
  for (const [template, message] of cases) t.throws(() => payload(template), { message }, template.slice(0, 60))
})

test('an error in a secret or config names the line, and shows no content', (t) => {
  t.throws(() => payload('password=hush\n\n{{.Task.Slt}}'), { message: 'config c: line 3: there is no .Task.Slt' })
  t.throws(() => payload('{{range secret "s"}}{{end}}'), { message: /over a value of type string$/ })
  const check = (data: Buffer) => () => checkPayloadSyntax('secret s', data)
  t.throws(check(Buffer.from('a\r\n{{if env "A"}}\r\nb')), { message: 'secret s: line 2: "if" has no "end"' })
  t.throws(check(Buffer.from('\ufeff{{.Task.ID}}', 'utf16le')), { message: /UTF-16/ })
})

test('text outside of actions is copied byte for byte', (t) => {
  const latin1 = (text: string): Buffer => Buffer.from(text, 'latin1')
  t.deepEqual(payload(latin1('gr\xfc\xdf {{.Task.Slot}}\r\n')), latin1('gr\xfc\xdf 3\r\n'))
  t.is(payload('\ufeff💀 {{.Task.Slot}}').toString(), '\ufeff💀 3')
})

test('the check of a spec accepts variables and recursion, and looks into every branch', (t) => {
  t.notThrows(() =>
    checkTemplate('{{define "r"}}{{if .}}{{template "r" (slice . 1)}}{{end}}{{end}}{{template "r" "abc"}}', values),
  )
  t.notThrows(() =>
    checkTemplate('{{with .Service.Labels}}{{.none}}{{end}}{{with .Service.Labels.x}}{{.}}{{end}}', values),
  )
  t.throws(() => checkTemplate('{{range .Service.Labels}}{{else}}{{.Tsk}}{{end}}', values), { message: /no \.Tsk/ })
})
