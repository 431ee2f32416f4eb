import test from 'ava'
import { redactQueries, withoutUrlCredentials } from '../../src/common/redact.js'
import { redactOutput } from '../../src/common/redact-output.js'

test('a query is hidden whatever its parameters are called, and the rest of the message stays', (t) => {
  for (const [text, expected] of [
    ['GET /health?key=abc&x=1 of service web', 'GET /health?... of service web'],
    ['its check of a.test/?abc has failed', 'its check of a.test/?... has failed'],
    ['Get "https://a.test?sig=a/b?c": timeout', 'Get "https://a.test?...": timeout'],
    ['"/up?key=a b" is not a path', '"/up?..." is not a path'],
    ['cannot reach http://db/up?k=abc: refused', 'cannot reach http://db/up?...: refused'],
    ['is /data mounted? See the log', 'is /data mounted? See the log'],
  ] as const) {
    t.is(redactQueries(text), expected)
    t.is(redactQueries(expected), expected)
  }
})

test('the output of a command loses the values of its variables', (t) => {
  const env = ['LOGIN=s3cr3t value', 'DB_PASSWORD=hunter', 'URL=redis://app:p4ssw0rd@cache', 'MODE=debug', 'AUTH=1']
  const redacted = (text: string): string => redactOutput(text, { env, commands: [] })
  t.is(redacted('denied for s3cr3t value and hunter'), 'denied for <LOGIN> and <DB_PASSWORD>')
  t.is(redacted('wrong password p4ssw0rd'), 'wrong password <URL>')
  t.is(redacted('debug: 1 attempt'), 'debug: 1 attempt')
})

test('it loses the arguments that may be a password, and keeps programs, words, paths and addresses', (t) => {
  const redacted = (command: string[], text = command.at(-1)!): string =>
    redactOutput(text, { env: [], commands: [command] })
  t.is(redacted(['mysqladmin', '-ps3cr3t', 'ping'], 'bad option -ps3cr3t: s3cr3t'), 'bad option <argument>: <argument>')
  t.is(redacted(['redis-cli', '-a', 'swordfish'], 'AUTH swordfish failed'), 'AUTH <argument> failed')
  t.is(
    redacted(['/bin/sh', '-c', 'KEY=my-value pg_isready; login "my-other"']),
    'KEY=<argument> <argument>; login "<argument>"',
  )
  const plain = 'pg_isready --quiet localhost:5432 /tmp/up2 || wget2 http://127.0.0.1:80/up; echo no database'
  t.is(redacted(['/bin/sh', '-c', plain]), plain)
})

test('the output of a command loses its secrets, also line by line, encoded, or overlapping', (t) => {
  const secrets = [
    { name: 'api', value: 'hunter\n' },
    { name: 'pem', value: '-----BEGIN KEY-----\r\nTUlJRXZRSUJBREFO\r\n-----END KEY-----\r\n' },
    { name: 'url', value: 'p@ss/w0rd' },
    { name: 'tail', value: 'w0rd-and-more' },
    { name: 'pin', value: '12' },
  ]
  const redact = (text: string): string => redactOutput(text, { env: [], secrets, commands: [] })
  t.is(redact('bad key hunter, exit 12'), 'bad key <api>, exit 12')
  t.is(redact('cannot parse TUlJRXZRSUJBREFO'), 'cannot parse <pem>')
  t.is(redact('sent p%40ss%2Fw0rd'), 'sent <url>')
  t.is(redact('got p@ss/w0rd-and-more.'), 'got <url>.')
})

test('the records of builds have URLs without their logins and queries', (t) => {
  for (const [text, expected] of [
    ['ADD https://a.test/f?sig=abc /f', 'ADD https://a.test/f?... /f'],
    ['https://ci:p@ss@git.test/a.git?x=1#main', 'https://xxxxx@git.test/a.git?...#main'],
    ['RUN ls /a?b && wget "http://t0ken@a.test/"', 'RUN ls /a?b && wget "http://xxxxx@a.test/"'],
  ] as const)
    t.is(withoutUrlCredentials(text), expected)
})
