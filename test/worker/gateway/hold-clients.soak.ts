// npm run soak -- hold-clients: 5,000 clients of held routes, with the real limits. With HAPROXY3 also on that version.
import { once } from 'node:events'
import http2 from 'node:http2'
import { setTimeout as sleep } from 'node:timers/promises'
import test from 'ava'
import { HELD_BYTES_MAX, HELD_REQUEST_BYTES, HELD_REQUESTS_MAX } from '../../../src/worker/gateway/options.js'
import { requireRoot } from '../../support/root.js'
import { checkManyClients, HeldSite } from './hold-kit.js'
import { proxyTest } from './proxy-kit.js'

test.before(requireRoot)

const limitFor = (bodyBytes: number): number => Math.floor(HELD_BYTES_MAX / (HELD_REQUEST_BYTES + bodyBytes))

for (const [title, options] of Object.entries({
  'one route': { routes: 1, limit: HELD_REQUESTS_MAX },
  'four routes': { routes: 4, limit: limitFor(10) },
  'one route, with uploads': { routes: 1, limit: limitFor(400_000), bodyBytes: 400_000 },
}))
  proxyTest(`5,000 clients of ${title}`, async (t, kit) => {
    t.timeout(300_000)
    await checkManyClients(t, kit, { clients: 5000, ...options })
  })

proxyTest('250 uploads by HTTP/2 stay within the limit of memory', async (t, kit) => {
  t.timeout(300_000)
  const site = await HeldSite.start(kit, { holdId: 'h1' })
  const [before, body] = [await site.memoryBytes(), Buffer.alloc(16 * 2 ** 20)]
  const headers = { ':authority': 'a.test', ':method': 'POST', 'content-length': body.length }
  for (let i = 0; i < 250; i++) {
    const session = http2.connect(`http://127.0.0.1:${kit.ports.http}`, { maxSessionMemory: 100 }).on('error', () => {})
    t.teardown(() => session.destroy())
    await once(session, 'connect')
    session
      .request(headers)
      .on('error', () => {})
      .on('response', () => session.destroy())
      .end(body)
  }
  // Nothing signals that the buffers are full.
  await sleep(15_000)
  const [waiting, growthBytes] = [await site.waiting(), (await site.memoryBytes()) - before]
  t.log(`${waiting} wait in ${Math.round(growthBytes / 2 ** 20)} MiB`)
  t.true(waiting > 0 && waiting < 250)
  t.true(growthBytes < HELD_BYTES_MAX)
})
