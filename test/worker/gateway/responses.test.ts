// The responses of each task, as the real HAProxy counts them.
import http from 'node:http'
import { NetworkEndpoint, type ResponseCounts } from '#proto'
import { sumOf } from '../../../src/manager/releases/statistics.js'
import { type ProxyKit, proxyTest, site } from './proxy-kit.js'

/** Starts a task that answers /500 with that status, and closes the connection for /close. */
const listen = (kit: ProxyKit): Promise<number> =>
  kit.listen(
    http.createServer(({ url }, response) =>
      url === '/close' ? response.destroy() : response.writeHead(Number(url!.slice(1)), { connection: 'close' }).end(),
    ),
  )

/** Returns the successes, errors and repeated errors of each task. */
async function take({ proxy }: ProxyKit): Promise<Record<string, ResponseCounts>> {
  await proxy.countResponses()
  const all = proxy.takeResponses()
  const countsOf = (id: string) => all.flatMap(({ taskId, counts }) => (taskId === id ? counts! : []))
  return Object.fromEntries(all.map(({ taskId }) => [taskId, sumOf(countsOf(taskId))]))
}

proxyTest('checks are not counted, and a client that gets only errors is counted apart', async (t, kit) => {
  await kit.apply([site('a.test', { port: await listen(kit), checkPath: '/200' })], {
    trustedProxies: ['127.0.0.1/32'],
  })
  for (const path of [200, 500, 500, 404, 'close']) await kit.get(`a.test/${path}`)
  t.is(await kit.proxy.check({ domain: 'a.test', path: '' }, new AbortController().signal), 200)
  t.deepEqual(await take(kit), { web: { successes: 2, errors: 3, repeatedErrors: 0 } })
  t.like(await kit.proxy.stats(), [{ taskRequests: 6, taskResponses: 4 }])
  for (const client of ['192.0.2.1', '2001:db8::1'])
    for (let i = 0; i < 4; i++) await kit.get('a.test/500', { 'x-forwarded-for': client })
  t.deepEqual(await take(kit), { web: { successes: 0, errors: 2, repeatedErrors: 6 } })
})

proxyTest('a response counts once, for its task: after a reused slot, a reload and a new daemon', async (t, kit) => {
  const domains = [site('a.test', { port: await listen(kit) })]
  const apply = (ids: string[], trustedProxies: string[] = []) =>
    kit.apply(domains, {
      trustedProxies,
      endpoints: ids.map((id) => NetworkEndpoint.create({ id, serviceId: 'web', address: '127.0.0.1', ready: true })),
    })
  await apply(['old'])
  await kit.get('a.test/500')
  await apply([])
  t.is(await kit.status('a.test/200'), 503)
  await apply(['new'])
  await kit.get('a.test/200')
  const pid = await kit.pid()
  await apply(['new'], ['192.0.2.0/24'])
  t.not(await kit.pid(), pid)
  await kit.get('a.test/200')
  t.deepEqual(await take(kit), {
    old: { successes: 0, errors: 1, repeatedErrors: 0 },
    new: { successes: 2, errors: 0, repeatedErrors: 0 },
  })
  kit.proxy = kit.newProxy()
  await apply(['new'], ['192.0.2.0/24'])
  t.deepEqual(await take(kit), {})
})
