import { execFileSync } from 'node:child_process'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import { invalid, redactSecrets } from '../../src/common/index.js'
import { parseOptions } from '../../src/daemon/options.js'
import { planReload } from '../../src/daemon/reload.js'

const WITH_SECRET = [
  'Get "https://joe:hunter2@example.com/x": timeout',
  "https://joe:p@ss/hunter2#'@example.com",
  'https://joe@example.com:hunter2@example.com',
  'redis://:hunter2@db:6379',
  'https://hunter2@example.com/repo.git',
  'https://hunter2:x-oauth-basic@example.com/repo.git',
  'http://a:80,http://joe:hunter2@b',
  'o=username=joe,password=hunter2,vers=3',
  'POSTGRES_PASSWORD=hunter2',
  'https://example.com/file?token=hunter2&x=1',
  '{"splunk-token":"hunter2"}',
  `Unexpected token 'h', ..."assword": hunter2}" is not valid JSON`,
]

test('passwords and tokens are hidden in errors', (t) => {
  for (const text of WITH_SECRET) t.notRegex(invalid('test', text).message, /hunter2/, text)
  t.is(redactSecrets(WITH_SECRET[0]!), 'Get "https://xxxxx:xxxxx@example.com/x": timeout')
})

test('other text stays as it is', (t) => {
  for (const text of [
    'Get "https://registry:5000/v2/app/manifests/x@y"',
    'docker-image://alpine:3.19@sha256:0123',
    'http://[::1]:5000/v2/a@b',
    'ssh://git@example.com:22/repo.git',
    'https://example.com/@scope/name and joe@example.com',
    'use http://[USER:PASSWORD@]HOST:PORT',
    'PASSWORD=$VALUE bypass=1',
  ])
    t.is(redactSecrets(text), text)
})

test('passwords are hidden in both formats of the log, and JSON stays valid', (t) => {
  const texts = [...WITH_SECRET.slice(0, -2), 'https://joe:hun"ter2\\hunter2@example.com']
  const script = `import { createLogger } from '${new URL('../../src/common/log.js', import.meta.url)}'
    for (const format of ['json', 'text'])
      for (const text of JSON.parse(process.argv[1])) createLogger('info', format).child({ a: text }).info('m', { b: { text } })`
  const command = [process.execPath, '--input-type=module', '-e', script, JSON.stringify(texts)]
  const lines = execFileSync('sh', ['-c', '"$@" 2>&1', 'sh', ...command], { encoding: 'utf8' })
    .trimEnd()
    .split('\n')
  t.is(lines.length, 2 * texts.length)
  for (const line of lines) t.notRegex(line, /hunter2/)
  for (const line of lines.slice(0, texts.length)) t.like(JSON.parse(line), { msg: 'm' })
})

test("no error about the daemon's settings repeats a password", (t) => {
  const dir = mkdtempSync(join(tmpdir(), 'shoal-redact-'))
  t.teardown(() => rmSync(dir, { recursive: true }))
  const parse = (content: object | string, ...flags: string[]) => {
    writeFileSync(join(dir, 'daemon.json'), typeof content === 'string' ? content : JSON.stringify(content))
    return parseOptions(['--config-file', join(dir, 'daemon.json'), ...flags], '0').options
  }
  const url = 'https://joe:hunter2@example.com'
  const wrong: [object | string, ...string[]][] = [
    [{ 'registry-mirrors': [`${url}/path`] }],
    [{ 'registry-mirrors': ['joe:hunter2@example.com'] }],
    [{ 'registry-mirrors': ['https://joe:12/hunter2@example.com'] }],
    [{ 'registry-mirrors': url }],
    [{ 'registry-mirrors': [url] }, '--registry-mirror', url],
    [{ 'insecure-registries': ['joe:hunter2@example.com'] }],
    [{ proxies: { 'http-proxy': 'http://joe:a/hunter2@[' } }],
    [{ hosts: ['tcp://joe:hunter2@example.com:x'] }],
    ['{"password": hunter2}'],
  ]
  for (const args of wrong) t.notRegex(t.throws(() => parse(...args)).message, /hunter2/)
  const { attributes } = planReload(parse({}), parse({ 'registry-mirrors': [url] }))
  t.is(attributes['registry-mirrors'], '["https://xxxxx:xxxxx@example.com"]')
})
