// Files as people save them, and mistakes: each is reported with file, line, column and path in the document.
import test, { type ExecutionContext } from 'ava'
import { projectYaml } from '../../src/compose/index.js'
import { projectOf } from './support.js'

const utf16 = (text: string, order: 'le' | 'be', hasMark = true): Uint8Array => {
  const bytes = Buffer.from(`${hasMark ? '\ufeff' : ''}${text}`, 'utf16le')
  return order === 'le' ? bytes : bytes.swap16()
}
const FILE = 'services:\n  web:\n    image: nginx # ü\n    command: |\n      a\n      b\n'

function reads(t: ExecutionContext, bytes: string | Uint8Array): void {
  t.is(projectYaml(projectOf(bytes)), projectYaml(projectOf(FILE)))
}
test('a byte order mark', reads, `\ufeff${FILE}`)
test('line ends of Windows', reads, FILE.replaceAll('\n', '\r\n'))
test('line ends of old Macs', reads, FILE.replaceAll('\n', '\r'))
test('UTF-16, little endian', reads, utf16(FILE, 'le'))
test('UTF-16, big endian', reads, utf16(FILE, 'be'))
test('UTF-16 without a mark', reads, utf16(FILE, 'le', false))
test('no line end at the end', reads, FILE.trimEnd().concat('\n'))
test('tabs between words', reads, FILE.replace('image: ', 'image:\t'))

function refuses(
  t: ExecutionContext,
  text: string | Uint8Array,
  expected: string,
  others: Readonly<Record<string, string>> = {},
  environment: Readonly<Record<string, string>> = {},
): void {
  const error = t.throws(() => projectOf(text, others, { environment }))
  t.is(error.message.slice(0, expected.length), expected, error.message)
}
const service = (lines: string): string => `services:\n  web:\n    image: a\n${lines.replace(/^/gm, '    ')}\n`

test(
  'an unknown key',
  refuses,
  service('port: [80]'),
  '/p/compose.yaml:4:5: services.web.port: unknown key: did you mean ports?',
)
test('an unknown key at the top', refuses, 'service: {}\n', '/p/compose.yaml:1:1: service: unknown top-level key')
test(
  'a wrong type',
  refuses,
  service('hostname: 5'),
  '/p/compose.yaml:4:5: services.web.hostname: must be a string, not the number 5',
)
test(
  'a wrong type in a list',
  refuses,
  service('cap_add:\n  - A\n  - {b: c}'),
  '/p/compose.yaml:6:9: services.web.cap_add[1]: must be a string',
)
test(
  'a port that is none',
  refuses,
  service('ports:\n  - 80:80\n  - 80:http'),
  '/p/compose.yaml:6:9: services.web.ports[1]: "http" is not a valid container port',
)
test(
  'ranges of different length',
  refuses,
  service('ports: ["1-3:1-2"]'),
  '/p/compose.yaml:4:13: services.web.ports[0]: "1-3:1-2": the ranges',
)
test(
  'a duration without unit',
  refuses,
  service('stop_grace_period: 10'),
  '/p/compose.yaml:4:5: services.web.stop_grace_period: must be a duration with a unit',
)
test(
  'a size that is none',
  refuses,
  service('mem_limit: lots'),
  '/p/compose.yaml:4:5: services.web.mem_limit: must be a size',
)
test('a tab before a key', refuses, 'services:\n  web:\n\timage: a\n', '/p/compose.yaml:3:1: a tab indents this line')
test(
  'a space that is none',
  refuses,
  'name:\u00a0shop\nservices:\n  web: {image: a}\n',
  '/p/compose.yaml:1:6: found a no-break space (U+00A0)',
)
test(
  'a space that is none after the only key',
  refuses,
  'services:\n  web:\n    image:\u00a0a\n',
  '/p/compose.yaml:2:3: services.web: must be a mapping, not the string "image:\u00a0a" (with a no-break space, U+00A0',
)
test('lines of Markdown', refuses, '```yaml\nservices:\n  web: {image: a}\n```\n', '/p/compose.yaml:1:1: the lines ```')
test('a key twice', refuses, service('image: b'), '/p/compose.yaml:4:5: services.web: duplicate key "image"')
test(
  'no image',
  refuses,
  'services:\n  web:\n    command: x\n',
  '/p/compose.yaml:2:3: services.web: a service needs an image or a build',
)
test(
  'an unknown network',
  refuses,
  service('networks: [back]'),
  '/p/compose.yaml:4:16: services.web.networks.back: undefined network "back"',
)
test(
  'an unknown volume',
  refuses,
  service('volumes:\n  - data:/d'),
  '/p/compose.yaml:5:9: services.web.volumes[0]: undefined volume "data"',
)
test(
  'an unknown dependency',
  refuses,
  service('depends_on: [db]'),
  '/p/compose.yaml:4:18: services.web.depends_on.db: undefined service "db"',
)
test(
  'a missing variable',
  refuses,
  service(['command: $', 'CMD:?say what}'].join('{')),
  '/p/compose.yaml:4:5: services.web.command: required variable CMD is missing a value: say what',
)
test(
  'a variable that is not closed',
  refuses,
  service(['command: $', 'CMD'].join('{')),
  '/p/compose.yaml:4:5: services.web.command: invalid variable',
)
test(
  'a missing env_file',
  refuses,
  service('env_file: none.env'),
  '/p/compose.yaml:4:5: services.web.env_file: no such file: /p/none.env',
)
test(
  'a missing label_file',
  refuses,
  service('label_file: none.labels'),
  '/p/compose.yaml:4:5: services.web.label_file: no such file: /p/none.labels',
)
test('a bad line in an env_file', refuses, service('env_file: a.env'), '/p/a.env:2: "b c=1" is not KEY=VALUE', {
  'a.env': 'a=1\nb c=1\n',
})
test('an alias without anchor', refuses, service('environment: *none'), '/p/compose.yaml:4:18: undefined anchor &none')
test(
  'network_mode beside networks',
  refuses,
  service('network_mode: host\nnetworks: [default]'),
  '/p/compose.yaml:4:5: services.web.network_mode: network_mode and networks are mutually exclusive',
)
test('models', refuses, service('models: [llm]'), '/p/compose.yaml:4:5: services.web.models: models are not supported')
test(
  'models at the top',
  refuses,
  `${service('tty: true')}models: {llm: {model: ai/smollm2}}\n`,
  '/p/compose.yaml:5:1: models: models are not supported',
)
test(
  'a provider',
  refuses,
  service('provider: {type: awesomecloud}'),
  '/p/compose.yaml:4:5: services.web.provider: services run by a provider are not supported',
)
test(
  'one name for two containers',
  refuses,
  service('container_name: x\nscale: 2'),
  '/p/compose.yaml:4:5: services.web.container_name: container names must be unique',
)
test('an empty file', refuses, '# nothing\n', '/p/compose.yaml: the file is empty')
test('a list', refuses, '- a\n', '/p/compose.yaml:1:1: the file must be a mapping with services')
test('bytes that are no text', refuses, new Uint8Array([0x73, 0xff, 0xfe, 0x41]), '/p/compose.yaml:1:2: invalid UTF-8')
test(
  'a file in an old encoding of Windows',
  refuses,
  Buffer.from(service('hostname: caf\u00e9 # \u00fc'), 'latin1'),
  '/p/compose.yaml:4:18: invalid UTF-8: save the file as UTF-8',
)
test(
  'services that depend on each other in a cycle',
  refuses,
  'services:\n  a: {image: a, depends_on: [b]}\n  b: {image: b, depends_on: [c]}\n  c: {image: c, depends_on: [a]}\n',
  '/p/compose.yaml:4:30: services.c.depends_on.a: dependency cycle detected: a -> b -> c -> a',
)
test(
  'services that extend each other in a cycle',
  refuses,
  'services:\n  a: {extends: b}\n  b: {extends: a}\n',
  '/p/compose.yaml:2:7: services.a.extends: circular extends',
)
test(
  'files that extend each other in a cycle',
  refuses,
  'services: {a: {extends: {file: b.yaml, service: b}}}\n',
  '/p/compose.yaml:1:16: services.a.extends: circular extends',
  { 'b.yaml': 'services: {b: {extends: {file: compose.yaml, service: a}}}\n' },
)
test(
  'files that include each other in a cycle',
  refuses,
  'include: [b.yaml]\n',
  '/p/b.yaml:1:11: include[0]: include cycle detected: ',
  {
    'b.yaml': 'include: [compose.yaml]\n',
  },
)
test('an anchor inside itself', refuses, 'x: &a [*a]\n', '/p/compose.yaml:1:7: x.0: the anchor contains itself')

test('texts that YAML takes for something else are reported with their place', (t) => {
  const warnings: string[] = []
  const p = projectOf(
    service('environment:\n  PYTHON: 3.10\n  TIME: 22:22\n  ANSWER: no\n  SAFE: "3.10"'),
    {},
    { warnings },
  )
  t.deepEqual({ ...p.services.web!.environment }, { PYTHON: '3.1', TIME: '22:22', ANSWER: 'no', SAFE: '3.10' })
  t.deepEqual(warnings, [
    '/p/compose.yaml:5:15: services.web.environment.PYTHON: YAML reads 3.10 as the number 3.1: write "3.10" for a string',
  ])
})

test('a file of 10 MB is refused without being read', (t) => {
  const error = t.throws(() => projectOf(new Uint8Array(10_000_000).fill(0x20)))
  t.regex(error.message, /^\/p\/compose\.yaml: the file has 10000000 bytes, the limit is 2 MiB$/)
})

test('anchors that explode are refused at a stated number of values', (t) => {
  const lines = ['x0: &x0 [a, a, a, a, a, a, a, a, a, a]']
  for (let i = 1; i < 12; i++)
    lines.push(
      `x${i}: &x${i} [${Array(10)
        .fill(`*x${i - 1}`)
        .join(', ')}]`,
    )
  const before = process.memoryUsage().heapUsed
  const error = t.throws(() => projectOf(lines.join('\n')))
  t.regex(error.message, /more than 100000 values/)
  t.true(process.memoryUsage().heapUsed - before < 200e6)
})

test('a file nested too deeply is refused', (t) => {
  const told = (text: string): string => t.throws(() => projectOf(text)).message
  t.is(told(`x: ${'['.repeat(100_000)}`), '/p/compose.yaml:1:204: lists or mappings are nested more than 200 deep')
  t.is(told(`x:\n  ${'- '.repeat(50_000)}a`), '/p/compose.yaml:2:403: lists or mappings are nested more than 200 deep')
})
