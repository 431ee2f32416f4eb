// biome-ignore-all lint/suspicious/noTemplateCurlyInString: bake files have such variables too
// Small bake files that describe huge values or endless work are refused with the limit.
import test from 'ava'
import { readDefinition } from '../../src/bake/definition.js'
import { parseJson } from '../../src/bake/hcl/json.js'
import { parseHcl } from '../../src/bake/hcl/parse.js'

const read = (text: string) =>
  readDefinition([(text.startsWith('{') ? parseJson : parseHcl)({ name: 'file', text })], {
    builtIn: {},
    given: () => undefined,
  })
const variable = (expression: string): string => `variable "v" { default = ${expression} }`
const chain = (count: number, first: string, next: (before: string) => string): string =>
  `a0 = ${first}\n${Array.from({ length: count }, (_, i) => `a${i + 1} = ${next(`a${i}`)}\n`).join('')}${variable(`a${count}`)}`

const DEEP = /nested more than \d+ deep/
const LARGE = /too large: the limit is \d+ MiB/
const WIDE = 'format("%100000s", "")'

for (const [name, [message, text]] of Object.entries<[RegExp, string]>({
  'nested JSON': [DEEP, `{"a":${'['.repeat(20_000)}${']'.repeat(20_000)}}`],
  'nested blocks': [DEEP, 'a {\n'.repeat(20_000)],
  'nested conditions': [DEEP, variable(`${'true ? 1 : '.repeat(20_000)}1`)],
  'nested directives': [DEEP, variable(`"${'%{ if true }'.repeat(20_000)}"`)],
  'many negations': [DEEP, variable(`${'!'.repeat(20_000)}true`)],
  'many operands': [DEEP, variable(`${'1+'.repeat(20_000)}1`)],
  'a long chain of variables': [DEEP, chain(5000, '1', (a) => a)],
  'a million elements': [/more than 200000 expressions/, variable(`[${'1,'.repeat(1_000_000)}]`)],
  'strings that double': [LARGE, chain(40, '"xx"', (a) => `"\${${a}}\${${a}}"`)],
  'lists that double': [LARGE, chain(40, '[1]', (a) => `[${a}, ${a}]`)],
  'a wide format': [LARGE, variable('format("%999999999999s", "")')],
  'a large product': [LARGE, variable('setproduct(range(1000), range(1000), range(1000))')],
  'replacements that multiply': [LARGE, variable(`replace(${WIDE}, " ", ${WIDE})`)],
  'regular expressions that multiply': [LARGE, variable(`regex_replace(${WIDE}, " ", ${WIDE})`)],
  'loops in loops': [
    /more than 1000000 steps/,
    `r = range(1000)\n${variable('[for a in r : [for b in r : [for c in r : 1 if false] if true] if true]')}`,
  ],
  'a large matrix': [/more than 10000 targets/, 'target "a" { matrix = { a = range(1000), b = range(1000) } }'],
}))
  test.serial(`refused with its place: ${name}`, (t) => {
    const error = t.throws(() => read(text), { message })
    t.regex(error.message, /ERROR: file:\d+,\d+: /)
    t.true(error.message.length < 10_000)
  })

test.serial('brackets in strings count for no limit', (t) => {
  const value = '[({'.repeat(100_000)
  for (const text of [
    `target "a" { args = { A = "${value}" } }`,
    JSON.stringify({ target: { a: { args: { A: value } } } }),
  ])
    t.deepEqual(read(text).targets.get('a'), { args: { A: value } })
})
