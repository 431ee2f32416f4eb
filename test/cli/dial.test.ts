// The command's connections: tcp, and ssh:// through a fake ssh program that runs the remote command locally.
import { once } from 'node:events'
import { mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { connect, createServer as createHttp2Server } from 'node:http2'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { Readable } from 'node:stream'
import { text } from 'node:stream/consumers'
import test from 'ava'
import { Api } from '../../src/cli/api.js'
import { dialHttp2 } from '../../src/cli/build/connect.js'

const dir = mkdtempSync(join(tmpdir(), 'shoal-dial-'))
const socket = join(dir, 'engine')
const servers = [0, 1].map(() =>
  createServer((q, a) => void text(q).then((body) => a.end(JSON.stringify({ url: q.url, body })))).on(
    'upgrade',
    (q, s) => {
      if (q.url === '/grpc') {
        s.write('HTTP/1.1 101 UPGRADED\r\nConnection: Upgrade\r\nUpgrade: h2c\r\n\r\n')
        createHttp2Server((_, a) => a.end('h2')).emit('connection', s)
        return
      }
      s.write('HTTP/1.1 101 UPGRADED\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\nfirst ')
      void text(s.iterator({ destroyOnReturn: false })).then((input) => s.end(input))
    },
  ),
)
const script = (path: string, body: string): void =>
  writeFileSync(join(dir, path), `#!/bin/sh\n${body}\n`, { mode: 0o755 })
const api = (host: string): Api => new Api({ host, tls: null })

test.before(async () => {
  await Promise.all([
    once(servers[0]!.listen(socket), 'listening'),
    once(servers[1]!.listen(0, '127.0.0.1'), 'listening'),
  ])
  for (const [host, programs] of Object.entries({ both: ['shoal', 'docker'], old: ['docker'], none: [] })) {
    mkdirSync(join(dir, host))
    symlinkSync('/bin/sh', join(dir, host, 'sh'))
    for (const name of programs)
      script(
        `${host}/${name}`,
        `echo ${name} >>${dir}/${host}.log; exec ${process.execPath} ${resolve('build/src/cli/start.cjs')} "$@"`,
      )
  }
  script(
    'ssh',
    `[ -z "$SSH_HOOK" ] || eval "$SSH_HOOK"; echo "$@" >${dir}/args; while [ "$1" != -- ]; do shift; done; PATH=${dir}/$2 exec /bin/sh -c "$3"`,
  )
  process.env.PATH = dir
})
test.after.always(() => {
  for (const server of servers) server.close().closeAllConnections()
  rmSync(dir, { recursive: true, force: true })
})

for (const [name, host] of Object.entries({
  unix: () => `unix://${socket}`,
  tcp: () => `tcp://127.0.0.1:${(servers[1]!.address() as AddressInfo).port}`,
  ssh: () => `ssh://both${socket}`,
}))
  test.serial(`${name} carries requests, uploads, half-closed hijacked streams and HTTP/2`, async (t) => {
    const client = api(host())
    t.deepEqual(await client.post('/a', { body: { b: 1 } }), { url: '/v1.50/a', body: '{"b":1}' })
    t.like(await client.put('/a', { stream: Readable.from(['x', 'y']) }), { body: 'xy' })
    const stream = await client.hijack('/attach', { stdin: true })
    stream.end('input')
    t.is(await text(stream), 'first input')
    const grpc = await dialHttp2(client.target, '/grpc')
    const session = connect('http://docker', { createConnection: () => grpc })
    t.is(await text(session.request()), 'h2')
    session.destroy()
  })

test.serial('ssh:// prefers shoal on the remote host, falls back to docker, and reuses the connection', async (t) => {
  const client = api(`ssh://me@old:2222${socket}`)
  for (const path of ['/a', '/b']) t.like(await client.get(path), { url: `/v1.50${path}` })
  t.regex(readFileSync(join(dir, 'args'), 'utf8'), /^-l me -p 2222 .* -- old .* system dial-stdio\n$/)
  t.is(readFileSync(join(dir, 'old.log'), 'utf8'), 'docker\n')
  t.regex(readFileSync(join(dir, 'both.log'), 'utf8'), /^(shoal\n)+$/)
})

test.serial('a failure of ssh is reported with its output, and invalid addresses are rejected', async (t) => {
  await t.throwsAsync(api('ssh://none').get('/a'), { message: /ssh exited with status 127: .*docker/ })
  for (const host of ['ssh://', 'ssh://-x', 'ssh://me:password@old', 'ssh://old/a b'])
    t.throws(() => api(host), { message: /^unable to parse docker host/ })
})

test.serial('many requests at once log in a few at a time, and ssh survives Ctrl-C', async (t) => {
  t.teardown(() => delete process.env.SSH_HOOK)
  const log = join(dir, 'logins')
  process.env.SSH_HOOK = `kill -INT $$; echo + >>${log}; /bin/sleep 0.2; echo - >>${log}`
  const client = api(`ssh://both${socket}`)
  await Promise.all(Array.from({ length: 7 }, () => client.post('/a')))
  let pending = 0
  const counts = readFileSync(log, 'utf8')
    .trim()
    .split('\n')
    .map((line) => (line === '+' ? ++pending : --pending))
  t.is(counts.length, 14)
  t.true(Math.max(...counts) <= 4, counts.join())
})
