// biome-ignore-all lint/suspicious/noTemplateCurlyInString: Compose files have such variables too
// Small files that describe huge projects are refused with the limit, and large valid ones are read.
import test from 'ava'
import { disk } from '../../src/compose/host-files.js'
import { projectOf } from './support.js'

const times = (count: number, line: (i: number) => string): string =>
  Array.from({ length: count }, (_, i) => `${line(i)}\n`).join('')
const SERVICE = 'services:\n  a:\n    image: a\n'
const LONG = 'x'.repeat(500_000)

const REFUSED: Readonly<Record<string, readonly [RegExp, string, Record<string, string>?]>> = {
  'a long flow list': [/more than 100000 values/, `x-a: [${'1,'.repeat(1_000_000)}]`],
  'a long block list': [/more than 100000 values/, `x-a:\n${'- 1\n'.repeat(400_000)}`],
  'many documents': [/more than 100000 values/, `---\nx-a: [${'1,'.repeat(1000)}]\n`.repeat(900)],
  'a million closing brackets': [/Unexpected|more than 100000 values/, `a: 1\n...\n${']'.repeat(1_000_000)}`],
  'many scalars without structure': [/more than 100000 values/, `a: ${'"x" '.repeat(400_000)}`],
  'deep indentation': [/nested more than 200 deep/, times(1500, (i) => `${' '.repeat(i)}a:`)],
  'deep anchors': [
    /nested more than 200 deep/,
    `x-0: &a0 1\n${times(20, (i) => `x-${i + 1}: &a${i + 1} ${'['.repeat(150)}*a${i}${']'.repeat(150)}`)}`,
  ],
  'many uses of a long anchor': [/more than 16 MiB of text/, `x-a: &a ${LONG}\nx-b: [${'*a,'.repeat(5000)}]`],
  'variables that double': [
    /e:\d+: variables expand to more than 16 MiB/,
    `${SERVICE}    env_file: e`,
    { e: `A0=xxxxxxxxxx\n${times(39, (i) => `A${i + 1}=$A${i}$A${i}`)}` },
  ],
  'many uses of a long variable': [/x-a: variables expand to more than 16 MiB/, `x-a: ${'$LONG'.repeat(5000)}`],
  'a name of long variables': [/name: variables expand to more than 16 MiB/, `name: ${'$LONG'.repeat(5000)}`],
  'nested defaults': [/variables are nested more than 200 deep/, `x-a: ${'${A:-'.repeat(20_000)}${'}'.repeat(20_000)}`],
  'many services that extend a large one': [
    /more than 400000 values/,
    `${SERVICE}    command: [${'a,'.repeat(20_000)}]\n${times(5000, (i) => `  s${i}: {extends: a}`)}`,
  ],
  'a long chain of extends': [
    /extends is nested more than 200/,
    `services:\n${times(9000, (i) => `  s${i}: {extends: s${i + 1}}`)}`,
  ],
  'a long chain of dependencies': [
    /depends_on has more than 1000 services/,
    `services:\n${times(3000, (i) => `  s${i}: {image: a, depends_on: [s${i + 1}]}`)}  s3000: {image: a}`,
  ],
  'includes that double': [
    /more than 400000 values/,
    'include: [0.yaml]',
    {
      ...Object.fromEntries(
        Array.from({ length: 40 }, (_, i) => [`${i}.yaml`, `include: [${i + 1}.yaml, ${i + 1}.yaml]`]),
      ),
      '40.yaml': SERVICE,
    },
  ],
  'many port ranges': [
    /ports: the project has more than 400000/,
    `${SERVICE}    ports:\n${times(999, () => '    - 1-65535:1-65535')}`,
  ],
  'many uses of a long env_file': [
    /env_file: the project has more than 32 MiB/,
    `services:\n${times(2000, (i) => `  s${i}: {image: a, env_file: e}`)}`,
    { e: `A=${LONG}` },
  ],
}

for (const [name, [message, text, others]] of Object.entries(REFUSED))
  test(`refused with its place: ${name}`, (t) => {
    const error = t.throws(() => projectOf(text, others, { environment: { LONG } }), { message })
    t.regex(error.message, /^\/p\/[\w.]+:\d+/)
  })

test('a file without an end is refused at the limit', (t) => {
  t.throws(() => disk.read('/dev/zero'), { message: '/dev/zero: the file is too large, the limit is 2 MiB' })
})

test('brackets, dashes and commas in strings and comments count for no limit', (t) => {
  const odd = `${'['.repeat(300)}${'{'.repeat(300)}${'- '.repeat(300)}${'a, b: c '.repeat(110_000 / 4)}.`
  const plain = `a${'[{'.repeat(300)}${' -,'.repeat(110_000)}`
  const { environment } = projectOf(
    `${SERVICE}    # ${odd}\n    environment:\n      A: "${odd}"\n      B: '${odd}'\n      C: |-\n        ${odd}\n      D: ${plain}\n`,
  ).services.a!
  t.deepEqual({ ...environment }, { A: odd, B: odd, C: odd, D: plain })
})

test('a project just below the limits is read', (t) => {
  t.is(projectOf(`${SERVICE}    command: [${'a,'.repeat(99_000)}]`).services.a!.command!.length, 99_000)
  t.truthy(projectOf(`${SERVICE}x-a: ${'['.repeat(200)}1${']'.repeat(200)}`))
  const base = `services:\n${times(500, (i) => `  b${i}: {image: a, command: [${'a,'.repeat(20)}]}`)}`
  const all = `services:\n${times(500, (i) => `  s${i}: {extends: {file: base.yaml, service: b${i}}}`)}`
  t.is(Object.keys(projectOf(all, { 'base.yaml': base }).services).length, 500)
})
