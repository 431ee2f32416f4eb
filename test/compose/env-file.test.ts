import test from 'ava'
import { parseEnvFile, parseRawEnvFile } from '../../src/compose/dotenv.js'
import { projectOf } from './support.js'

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
