import test from 'ava'
import { GatewayAssignment, Network } from '#proto'
import { notFound, nullLogger } from '../../../src/common/index.js'
import { GATEWAY_NAME } from '../../../src/common/rules/gateway.js'
import type { CreateContainerBody, Engine } from '../../../src/engine/index.js'
import { ProxyContainer } from '../../../src/worker/gateway/proxy-container.js'

interface FakeContainer {
  readonly name: string
  readonly config: CreateContainerBody
  readonly state: { status: string }
  readonly endpoints: Map<string, unknown>
}

test('a gateway container that was disconnected from a network is replaced, and a stopped one reused', async (t) => {
  const created: FakeContainer[] = []
  let current: FakeContainer | null = null
  const get = (): FakeContainer => {
    if (!current) throw notFound('noSuchContainer', 'no such container')
    return current
  }
  const containers = {
    get,
    async create(config: CreateContainerBody) {
      const endpoints = new Map(Object.entries(config.NetworkingConfig!.EndpointsConfig!))
      current = { name: GATEWAY_NAME, config, state: { status: 'created' }, endpoints }
      created.push(current)
    },
    start: async () => Object.assign(get().state, { status: 'running' }),
    stop: async () => Object.assign(get().state, { status: 'exited' }),
    async remove() {
      current = null
    },
  }
  const networks = { ensureSwarmNetwork: async () => {}, networks: () => [], createNetwork: async () => ({ id: 'br' }) }
  const container = new ProxyContainer({ containers, networks } as unknown as Engine, nullLogger)
  const assignment = GatewayAssignment.create({ network: Network.create({ id: 'overlay' }), address: '10.0.0.2' })
  const start = () => container.start({ program: '/usr/sbin/haproxy', configDir: '/c', socketsDir: '/s', assignment })
  await start()
  await container.stop()
  await start()
  t.deepEqual([container.isRunning, created.length], [true, 1])
  get().endpoints.delete('overlay')
  t.false(container.isRunning)
  await start()
  t.deepEqual([container.isRunning, ...created.map((c) => c.state.status)], [true, 'exited', 'running'])
})
