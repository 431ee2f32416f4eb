import { once } from 'node:events'
import { type AddressInfo, connect } from 'node:net'
import { Duplex } from 'node:stream'
import test from 'ava'
import { fastify } from 'fastify'
import { guardContainerEntry } from '../../src/api/container-entry.js'
import type { ApiModules } from '../../src/api/index.js'
import { forward } from '../../src/api/node-proxy/forward.js'
import { systemClock } from '../../src/common/index.js'

/** The response to the inspection of an exec on another node, after its tunnel has ended in this way. */
async function inspectAfter(end: (tunnel: Duplex) => unknown): Promise<{ code?: string; Running?: boolean }> {
  const modules = { clock: systemClock, unreadBytes: () => 0 } as unknown as ApiModules
  const tunnel = new Duplex({ read() {}, write: (_data, _encoding, done) => done() })
  tunnel.push('HTTP/1.1 101 UPGRADED\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n')
  const app = fastify({ forceCloseConnections: true })
  guardContainerEntry(app, modules)
  app.execs.add('e1', 'c1', { caller: null } as never)
  app.post('/exec/:id/start', (request, reply) =>
    forward(modules, request, reply, tunnel, { path: request.url, isStream: true }),
  )
  app.get('/exec/:id/json', async () => ({ Running: true }))
  await app.listen({ host: '127.0.0.1', port: 0 })
  try {
    const client = connect((app.server.address() as AddressInfo).port, '127.0.0.1')
    client.write('POST /exec/e1/start HTTP/1.1\r\nHost: manager\r\n\r\n')
    await once(client, 'data')
    end(tunnel)
    await once(client, 'close')
    return (await app.inject('/exec/e1/json')).json()
  } finally {
    await app.close()
  }
}

test("an exec fails if the connection to its task's node is lost", async (t) => {
  t.like(await inspectAfter((tunnel) => tunnel.destroy(new Error('lost'))), { code: 'execInterrupted' })
})

test('an exec whose node ends the stream, as for the detach keys, can be inspected', async (t) => {
  t.deepEqual(await inspectAfter((tunnel) => tunnel.push(null)), { Running: true })
})
