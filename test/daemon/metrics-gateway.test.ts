import test from 'ava'
import { Registry } from 'prom-client'
import { registerGatewayMetrics } from '../../src/daemon/metrics-gateway.js'

test('the waits for a standby are counted by volume and result', async (t) => {
  const registry = new Registry()
  registerGatewayMetrics(registry, {
    stats: async () => [],
    onBarrierEnded(listener) {
      listener({ name: 'db', result: 'stored', waitedMs: 150 })
      listener({ name: 'db', result: 'waived', waitedMs: 2500 })
    },
  })
  const lines = (await registry.metrics()).split('\n')
  for (const line of [
    '_bucket{le="0.1",volume="db",result="stored"} 0',
    '_bucket{le="0.2",volume="db",result="stored"} 1',
    '_sum{volume="db",result="waived"} 2.5',
  ])
    t.true(lines.includes(`shoal_gateway_barrier_wait_seconds${line}`), line)
})
