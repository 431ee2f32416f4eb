// npm run soak -- hold-clients: 5,000 clients of held routes, with the real limits. With HAPROXY3 also on that version.
import test from 'ava'
import { HELD_REQUESTS_MAX } from '../../../src/worker/gateway/options.js'
import { requireRoot } from '../../support/root.js'
import { checkManyClients } from './hold-kit.js'
import { proxyTest } from './proxy-kit.js'

test.before(requireRoot)

for (const [title, options] of Object.entries({
  'one route': { routes: 1, limit: HELD_REQUESTS_MAX.route },
  'four routes': { routes: 4, limit: HELD_REQUESTS_MAX.total },
  'one route, with uploads': { routes: 1, limit: HELD_REQUESTS_MAX.route, bodyBytes: 400_000 },
}))
  proxyTest(`5,000 clients of ${title}`, async (t, kit) => {
    t.timeout(300_000)
    await checkManyClients(t, kit, { clients: 5000, ...options })
  })
