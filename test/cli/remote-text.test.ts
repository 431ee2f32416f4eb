// `shoal` against a fake engine: text from the engine stays text, and config.json's defaults apply.
import { once } from 'node:events'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { createServer, type IncomingHttpHeaders } from 'node:http'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import test from 'ava'
import { writerFor } from '../../src/cli/output.js'
import { SHOAL } from '../../src/lab/index.js'
import { type Result, run } from '../support/run.js'

const ODD = 'a\x1b[2J\x9b\u202e\tb\nforged'
const LOG = ['wait\rready now\n', '10%\r\x1b[1m100% done\n']
const dir = mkdtempSync(join(tmpdir(), 'shoal-remote-text-'))
const network = { Name: ODD, Id: 'n1', Driver: 'bridge', Scope: 'local', Created: '2026-01-01T00:00:00Z', Labels: {} }
const service = (TTY: boolean) => ({
  ID: TTY ? 'tty' : 'plain',
  Spec: { Name: 's', Mode: { Replicated: { Replicas: 1 } }, TaskTemplate: { ContainerSpec: { TTY } } },
})
const ANSWERS: Readonly<Record<string, unknown>> = {
  '/networks': [network],
  '/networks/n1': network,
  '/networks/prune': {},
  '/events': { Type: 'network', Action: 'create', Actor: { ID: 'n1', Attributes: { name: ODD } }, timeNano: 1 },
  '/containers/c/changes': [{ Path: ODD, Kind: 1 }],
  '/containers/good/start': {},
  '/services/plain': service(false),
  '/services/tty': service(true),
  '/tasks/t1': { Slot: 1 },
  '/nodes/n1': { Description: { Hostname: 'host' } },
  '/info': { Swarm: { LocalNodeState: 'locked' } },
  '/swarm/unlock': {},
}

function frame(line: string): Buffer {
  const header = Buffer.from([1, 0, 0, 0, 0, 0, 0, Buffer.byteLength(line)])
  return Buffer.concat([header, Buffer.from(line)])
}

let last = { url: new URL('http://engine'), headers: {} as IncomingHttpHeaders, body: '' }
const server = createServer((request, response) => {
  void text(request).then((body) => {
    const url = new URL(request.url!, 'http://engine')
    last = { url, headers: request.headers, body }
    const path = url.pathname.replace(/^\/v[\d.]+/, '')
    if (path.endsWith('/logs')) {
      const details = url.searchParams.has('details') ? 'com.docker.swarm.node.id=n1,com.docker.swarm.task.id=t1 ' : ''
      for (const line of LOG) response.write(path.includes('tty') ? details + line : frame(details + line))
      return response.end()
    }
    return response.writeHead(path in ANSWERS ? 200 : 404).end(JSON.stringify(ANSWERS[path] ?? { message: ODD }))
  })
})
test.before(() => once(server.listen(join(dir, 'socket')), 'listening'))
test.beforeEach(() => writeFileSync(join(dir, 'config.json'), ''))
test.after.always(() => {
  server.close()
  rmSync(dir, { recursive: true })
})

const shoal = (args: readonly string[], input: string | Buffer = ''): Promise<Result> =>
  run(SHOAL, args, { env: { ...process.env, DOCKER_CONFIG: dir, SHOAL_HOST: `unix://${dir}/socket` }, input })

test.serial('tables, events and changed paths show a value on one line, without control characters', async (t) => {
  for (const args of [['network', 'ls'], ['network', 'ls', '--format', 'table {{.Name}}'], ['events'], ['diff', 'c']]) {
    const { stdout, stderr } = await shoal(args)
    t.true(stdout.includes('a\\x1b[2J\\x9b\\u202e b\\nforged'), `${args[0]}: ${stdout}${stderr}`)
  }
})

test.serial('errors have no control characters, and `start` names the containers that failed', async (t) => {
  const { stdout, stderr } = await shoal(['start', 'good', 'bad'])
  t.is(stdout, 'good\n')
  t.is(
    stderr,
    'Error response from daemon: a\\x1b[2J\\u009b\\u202e\tb\nforged\nError: failed to start containers: bad\n',
  )
})

test.serial('a pipe gets exact values from templates and JSON', async (t) => {
  t.is((await shoal(['network', 'ls', '--format', '{{.Name}}'])).stdout, `${ODD}\n`)
  t.is((await shoal(['network', 'inspect', '-f', '{{.Name}}', 'n1'])).stdout, `${ODD}\n`)
})

test.serial('a terminal gets escapes instead, which keep JSON valid', (t) => {
  let written = ''
  const write = (chunk: string | Uint8Array): boolean => {
    written = String(chunk)
    return true
  }
  writerFor(() => ({ isTTY: true, write }))(JSON.stringify(ODD), 'data')
  t.regex(written, /^[ -~]+$/)
  t.is(JSON.parse(written), ODD)
})

test.serial('service logs keep carriage returns and colours, with and without a terminal', async (t) => {
  for (const name of ['plain', 'tty']) {
    t.like(await shoal(['service', 'logs', '--raw', name]), { status: 0, stdout: LOG.join('') })
    t.like(await shoal(['service', 'logs', name]), {
      status: 0,
      stdout: LOG.map((l) => `s.1.t1@host    | ${l}`).join(''),
    })
  }
})

test.serial('an unlock key is read from a file with blank lines, in UTF-16', async (t) => {
  await shoal(['swarm', 'unlock'], Buffer.from('\ufeff\r\n    SWMKEY-1-abc \r\n', 'utf16le'))
  t.is(last.body, '{"UnlockKey":"SWMKEY-1-abc"}')
})

test.serial("config.json's formats, prune filters and headers apply, and flags override them", async (t) => {
  const config = {
    networksFormat: '{{.Driver}}',
    pruneFilters: ['label!=keep', 'label=a'],
    HttpHeaders: { 'X-A': 'b' },
  }
  writeFileSync(join(dir, 'config.json'), JSON.stringify(config))
  t.is((await shoal(['network', 'list'])).stdout, 'bridge\n')
  t.is(last.headers['x-a'], 'b')
  t.is((await shoal(['network', 'ls', '-q'])).stdout, 'n1\n')
  t.is((await shoal(['network', 'ls', '--format', '{{.Scope}}'])).stdout, 'local\n')
  await shoal(['network', 'prune', '-f', '--filter', 'label!=a'])
  t.deepEqual(JSON.parse(last.url.searchParams.get('filters')!), { 'label!': ['a', 'keep'] })
})

test.serial('with an invalid config.json a list warns, and a prune is refused', async (t) => {
  writeFileSync(join(dir, 'config.json'), '{"pruneFilters": ["label!=keep"],}')
  const listed = await shoal(['network', 'ls', '-q'])
  t.is(listed.stdout, 'n1\n')
  t.regex(listed.stderr, /^WARNING: loading config file: .*config.json:1:33: remove the comma/)
  t.is((await shoal(['network', 'prune', '-f'])).status, 1)
  t.false(last.url.pathname.endsWith('/prune'))
})

test.serial('usage lines have [OPTIONS] once', async (t) => {
  for (const verb of ['annotate', 'inspect'])
    t.is((await shoal(['manifest', verb, '--help'])).stdout.split('[OPTIONS]').length, 2)
})
