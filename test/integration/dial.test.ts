// The command's connections: unix, tcp, and ssh:// through a real sshd.
import { execSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import { once } from 'node:events'
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { connect, createServer as createHttp2Server } from 'node:http2'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { type Duplex, Readable } from 'node:stream'
import { text } from 'node:stream/consumers'
import test from 'ava'
import { Api } from '../../src/cli/api.js'
import { dialHttp2 } from '../../src/cli/build/connect.js'
import { until } from '../support/until.js'
import { INSTALL_SHOAL, type SshHost, SshLab } from './ssh-lab.js'
import { handlesSignal, type Lab, lab, webImage } from './support.js'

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
const NET = '10.102.2'
const SSH_HOST = `ssh://root@${NET}.11`
let l: Lab
let laptop: SshLab
let m1: SshHost
/** Returns a client as in a context of `swarm create`, which shares a login. */
const api = (host: string): Api => new Api({ host, tls: null, swarmId: 'swarm' })

test.before(async (t) => {
  t.timeout(300_000)
  await Promise.all([
    once(servers[0]!.listen(socket), 'listening'),
    once(servers[1]!.listen(0, '127.0.0.1'), 'listening'),
  ])
  l = await lab('idial', NET, 1, 0)
  laptop = new SshLab(l)
  laptop.configure('StrictHostKeyChecking accept-new')
  m1 = await laptop.startSshd(l.plan.hosts[0]!)
  process.env.PATH = laptop.env.PATH
})
test.after.always(async () => {
  await l?.down()
  for (const server of servers) server.close().closeAllConnections()
  rmSync(dir, { recursive: true, force: true })
})

for (const [name, host] of Object.entries({
  unix: () => `unix://${socket}`,
  tcp: () => `tcp://127.0.0.1:${(servers[1]!.address() as AddressInfo).port}`,
  ssh: () => `${SSH_HOST}${socket}`,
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

test.serial(
  'ssh:// prefers shoal on the remote host, falls back to docker, and reports that both are missing',
  async (t) => {
    t.teardown(() => m1.exec(INSTALL_SHOAL))
    m1.program('docker', 'echo docker was run >&2; exit 3')
    t.is(await api(SSH_HOST).get('/_ping'), 'OK')
    await m1.exec('rm /usr/local/bin/shoal')
    await t.throwsAsync(api(SSH_HOST).get('/_ping'), { message: /ssh exited with status 3: docker was run$/ })
    await m1.exec('rm /usr/local/bin/docker')
    await t.throwsAsync(api(SSH_HOST).get('/_ping'), { message: /ssh exited with status 12[67]: .*docker/ })
    t.throws(() => api('ssh://-x'), { message: /^unable to parse docker host/ })
  },
)

test.serial('after a lost connection, more streams than sshd allows on one share two new logins', async (t) => {
  t.timeout(120_000)
  const attach = () => api(`${SSH_HOST}${socket}`).hijack('/attach', { stdin: true })
  const lost = await attach()
  t.is(m1.logins(), 1)
  m1.disconnect()
  await t.throwsAsync(text(lost), { message: /connection was lost/ })
  await until('ssh has exited', async () => (await laptop.run('pgrep', '-f', `${laptop.dir}/ssh_config`)).status === 1)
  const streams = await Promise.all(Array.from({ length: 11 }, attach))
  for (const stream of streams) t.is(await text(stream.end('input')), 'first input')
  t.is(m1.logins(), 3)
})

test.serial('after the daemon has closed an idle connection, the next request opens another', async (t) => {
  t.timeout(120_000)
  const host = `${SSH_HOST}${socket}`
  const connections: Duplex[] = []
  const dial = (): Duplex => {
    connections.push(api(host).dialer.dial())
    return connections.at(-1)!
  }
  const client = new Api({ host, tls: null, dial })
  await client.get('/a')
  servers[0]!.closeIdleConnections()
  await until('the connection is closed', () => connections[0]!.closed)
  t.like(await client.get('/b'), { url: '/v1.50/b' })
  t.is(connections.length, 2)
})

test.serial('many requests at once log in a few at a time', async (t) => {
  t.timeout(120_000)
  t.teardown(() => m1.exec('rm /run/root/.ssh/rc'))
  // sshd runs this file before the command of each session.
  await m1.exec("mkdir /run/root/.ssh; echo '{ echo +; sleep 0.3; echo -; } >>/run/logins' >/run/root/.ssh/rc")
  const client = api(`${SSH_HOST}${socket}`)
  await Promise.all(Array.from({ length: 7 }, () => client.post('/a')))
  let pending = 0
  const counts = (await m1.exec('cat /run/logins')).split('\n').map((line) => (line === '+' ? ++pending : --pending))
  t.is(counts.length, 14)
  t.true(Math.max(...counts) <= 4, counts.join())
})

test.serial('after Ctrl-C, the command still has its connections', async (t) => {
  t.timeout(120_000)
  const image = await webImage(l, m1.host)
  const script = 'trap "echo stopped; exit 7" INT; echo started; sleep 600 & wait'
  const contextDir = join(laptop.dir, '.docker/contexts/meta', createHash('sha256').update('swarm').digest('hex'))
  const context = { Name: 'swarm', Metadata: { ShoalSwarmID: 'swarm' }, Endpoints: { docker: { Host: SSH_HOST } } }
  mkdirSync(contextDir, { recursive: true })
  writeFileSync(join(contextDir, 'meta.json'), JSON.stringify(context))
  for (const [name, flag] of Object.entries({ separate: `--host=${SSH_HOST}`, shared: '--context=swarm' })) {
    const { running, done } = laptop.start('shoal', flag, 'run', '--name', name, image, 'sh', '-c', script)
    await Promise.race([once(running.stdout!, 'data'), done])
    await handlesSignal(m1.host, name, 'SIGINT')
    process.kill(-running.pid!, 'SIGINT')
    t.like(await done, { status: 7, stdout: 'started\nstopped\n' })
  }
})

test.serial("requests above sshd's MaxSessions arrive whole, and their logins can prompt", async (t) => {
  t.timeout(120_000)
  await laptop.startSshd(m1.host, { port: 2222, maxSessions: 1 })
  // ssh runs LocalCommand after each login. Only a process in the command's session can open its terminal.
  const printSession = 'ps -o sid= -p $$'
  laptop.configure(
    `StrictHostKeyChecking accept-new\nPermitLocalCommand yes\nLocalCommand ${printSession} >>${dir}/sessions`,
  )
  const host = `${SSH_HOST}:2222${socket}`
  const first = await api(host).hijack('/attach', { stdin: true })
  const large = 'x'.repeat(5 * 1024 * 1024)
  for (const chunks of [
    ['a', 'b'],
    [large, 'c'],
  ]) {
    const { body } = (await api(host).put('/a', { stream: Readable.from(chunks) })) as { body: string }
    t.true(body === chunks.join(''))
  }
  t.is(await text(first.end('input')), 'first input')
  t.is(readFileSync(join(dir, 'sessions'), 'utf8'), execSync(printSession).toString().repeat(3))
})
