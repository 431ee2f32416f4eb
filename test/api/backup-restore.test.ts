import { once } from 'node:events'
import { request } from 'node:http'
import type { AddressInfo, Socket } from 'node:net'
import test, { type ExecutionContext } from 'ava'
import fastify from 'fastify'
import type { ApiModules, BackupBackend } from '../../src/api/contract.js'
import { registerBackups } from '../../src/api/routes/backups.js'
import { systemClock } from '../../src/common/index.js'
import { until } from '../support/until.js'

/** Asks for a restore, which the leader records only when `record` is called. */
async function slowRestore(t: ExecutionContext, query: string) {
  const cancelled: string[] = []
  let record: (() => void) | undefined
  const backups = {
    startRestore: () =>
      new Promise((resolve) => {
        record = () => resolve({ runs: [], warnings: [] })
      }),
    cancelRun: async ({ name }: { name: string }) => void cancelled.push(name),
  }
  const app = fastify({ forceCloseConnections: true })
  t.teardown(() => app.close())
  const modules = { clock: systemClock, cluster: { features: () => ({ backups }) } }
  registerBackups(app, modules as unknown as ApiModules, {} as BackupBackend)
  await app.listen({ host: '127.0.0.1', port: 0 })
  const connected = once(app.server, 'connection')
  const { port } = app.server.address() as AddressInfo
  const path = `/shoal/backups/restore?detach=1&${query}`
  const client = request({ host: '127.0.0.1', port, method: 'POST', path }).on('error', () => {})
  client.end()
  const [socket] = (await connected) as [Socket]
  await until('the leader reads the target', () => record !== undefined)
  return { client, socket, cancelled, record: record! }
}

test('a restore is cancelled if its client has disconnected before it was recorded', async (t) => {
  for (const [query, name] of [
    ['volume=data', 'data'],
    ['volume=data&as=copy', 'copy'],
  ] as const) {
    const { client, socket, cancelled, record } = await slowRestore(t, query)
    client.destroy()
    await until('the connection is closed', () => socket.destroyed)
    record()
    await until('it is cancelled', () => cancelled.length > 0)
    t.deepEqual(cancelled, [name])
  }
})

test('a restore whose client has waited goes on', async (t) => {
  const { client, cancelled, record } = await slowRestore(t, 'volume=data')
  record()
  const [response] = await once(client, 'response')
  t.is(response.statusCode, 202)
  t.deepEqual(cancelled, [])
})
