import test from 'ava'
import { parseEnvFile, parseRawEnvFile } from '../../src/compose/dotenv.js'
import { selectServices } from '../../src/compose/index.js'
import { envFileConflicts, serviceSpec } from '../../src/compose/stack/index.js'
import { projectOf, stackOf } from './support.js'

const bytes = (text: string): Uint8Array => new TextEncoder().encode(text)

test('quotes, comments, variables and lines that go on', (t) => {
  const text = [
    '# comment',
    'PLAIN=a b # no part of it',
    'HASH=a#b',
    'DOUBLE="x\\ty $PLAIN \\$PLAIN" # comment',
    "SINGLE='$PLAIN \\n'",
    'MANY="one',
    'two"',
    'export  EXPORTED=1',
    'YAML: colon',
    'OUTER',
    'UNKNOWN',
    'EMPTY=',
    '',
  ].join('\r\n')
  const read = parseEnvFile(bytes(text), 'a.env', (n) => (n === 'OUTER' ? 'from outside' : undefined))
  t.deepEqual(Object.fromEntries(read), {
    PLAIN: 'a b',
    HASH: 'a#b',
    DOUBLE: 'x\ty a b $PLAIN',
    SINGLE: '$PLAIN \\n',
    MANY: 'one\ntwo',
    EXPORTED: '1',
    YAML: 'colon',
    OUTER: 'from outside',
    EMPTY: '',
  })
})

test('a quote that is not closed is reported with its line', (t) => {
  const error = t.throws(() => parseEnvFile(bytes('A=1\n\nB="x\nC=2\n'), 'a.env', () => undefined))
  t.is(error.message, 'a.env:3: the quote of B is not closed')
})

test('a raw file is taken as it is', (t) => {
  const read = parseRawEnvFile(bytes('A="quotes stay" # and this\n# comment\nB=$NOT\nC\n'), 'a.env', () => undefined)
  t.deepEqual(Object.fromEntries(read), { A: '"quotes stay" # and this', B: '$NOT' })
  const p = projectOf('services: {a: {image: a, env_file: [{path: /p/a.env, format: raw}]}}', { 'a.env': 'A="$B"\n' })
  t.deepEqual({ ...p.services.a!.environment }, { A: '"$B"' })
})

test('a $ that is taken for a variable which is not set causes a warning without the value', (t) => {
  const warnings: string[] = []
  const text = ['SET=1', 'HASH=$2y$10$hush', "QUOTED='$hush'", 'OTHERS=$SET $$hush', 'DOUBLE="$hush"'].join('\n')
  projectOf(
    'services: {a: {image: a, env_file: a.env}, b: {image: a, env_file: a.env}}',
    { 'a.env': text },
    { warnings },
  )
  t.deepEqual(
    warnings.map((w) => w.split(' is not set')[0]),
    ['/p/a.env:2: a variable in the value of HASH', '/p/a.env:5: a variable in the value of DOUBLE'],
  )
  t.notRegex(warnings.join(), /hush/)
})

test('a stack is refused if values that docker stack deploy has read literally would change', (t) => {
  const text = 'PASSWORD=a$$b\nQUOTED="x"\nNOTE=one #two\nPLAIN=1\nOWN="x"\n'
  const stack = (envFile: string, content = text) =>
    stackOf(`services: {a: {image: a, env_file: [${envFile}], environment: {OWN: '"x"'}}}`, { '/p/a.env': content })
  const deployed = (envFile: string) => [
    { ID: 'a', Version: { Index: 1 }, Spec: serviceSpec(stack(envFile), 'a', () => ({ id: '', name: '' })) },
  ]
  const RAW = '{path: a.env, format: raw}'
  t.regex(
    envFileConflicts(stack('a.env'), deployed(RAW))[0]!,
    /env_file: PASSWORD, QUOTED, NOTE would change.*format: raw/,
  )
  t.deepEqual(envFileConflicts(stack(RAW), deployed(RAW)), [])
  t.deepEqual(envFileConflicts(stack('a.env', "PASSWORD='a$$b'\nQUOTED=x\n"), deployed(RAW)), [])
  t.deepEqual(envFileConflicts(stack('a.env'), deployed('a.env')), [])
  t.deepEqual(envFileConflicts(stack('a.env'), []), [])
  t.throws(() => stack('a.env', 'LIST="a","b"\n'), { message: /^\/p\/a\.env:1: .*give it "format: raw"$/ })
})

test('the files of a service in an inactive profile are read when it is selected, and not before', (t) => {
  const project = projectOf(
    `services:
      migrate: { image: a, profiles: [tools], env_file: vars, label_file: labels, depends_on: [db] }
      db: { image: a, profiles: [tools], env_file: vars }
      debug: { image: a, profiles: [tools], env_file: missing }`,
    { vars: 'DATABASE=real', labels: 'team=shop' },
  )
  t.like(selectServices(project, ['migrate']).services, {
    migrate: { environment: { DATABASE: 'real' }, labels: { team: 'shop' } },
    db: { environment: { DATABASE: 'real' } },
  })
  t.throws(() => selectServices(project, ['debug']), { message: /compose.yaml:4.*no such file: \/p\/missing/ })
})

test('a label_file that the extended service has too keeps its first place, as in Compose 5', (t) => {
  const { child } = projectOf(
    `services:
      base: { image: a, label_file: [a, b] }
      child: { extends: base, label_file: a }`,
    { a: 'k=a', b: 'k=b' },
  ).services
  t.deepEqual({ ...child!.labels }, { k: 'b' })
})
