// What other users of a host, and callers over the network, learn and get.
import { once } from 'node:events'
import { mkdirSync, mkdtempSync, rmSync, statSync } from 'node:fs'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import type { Api } from '../../src/api/index.js'
import { acquireInstanceLocks } from '../../src/daemon/instance-lock.js'
import { listenAll } from '../../src/daemon/listen.js'
import type { DaemonOptions } from '../../src/daemon/options.js'

test('the data root is closed to other users, also one that an earlier release left open', async (t) => {
  const dir = mkdtempSync(join(tmpdir(), 'shoal-claim-'))
  t.teardown(() => rmSync(dir, { recursive: true, force: true }))
  const dataRoot = join(dir, 'data')
  mkdirSync(dataRoot, { mode: 0o711 })
  await acquireInstanceLocks({ dataRoot, execRoot: join(dir, 'run'), pidfile: join(dir, 'pid') })
  t.is(statSync(dataRoot).mode & 0o777, 0o710)
})

test('a TCP port that asks for no client certificate is warned of, with TLS too', async (t) => {
  const server = createServer()
  t.teardown(() => void server.close())
  const other = createServer().listen(0, '127.0.0.1')
  await once(other, 'listening')
  const { port } = other.address() as AddressInfo
  await new Promise((done) => other.close(done))
  const warnings: string[] = []
  const logger = { info: () => {}, warn: (text: string) => void warnings.push(text) }
  const api = { listener: () => server } as unknown as Api
  // The server is a plain one here: what the key files hold does not matter.
  const options = { hosts: [`tcp://127.0.0.1:${port}`], tls: true, tlsKey: '/dev/null', tlsCert: '/dev/null' }
  await listenAll(api, { ...options, tlsVerify: false } as unknown as DaemonOptions, logger as never)
  t.deepEqual(warnings, [
    'API on TCP does not verify client certificates: anyone who can connect has root access to this host; use --tlsverify',
  ])
})
