// After a daemon was killed between a container's networks and the container's record.
import test from 'ava'
import { nullLogger } from '../../../src/common/index.js'
import type { Container } from '../../../src/engine/container/container.js'
import type { EngineContext } from '../../../src/engine/context.js'
import { reconcileNetworks } from '../../../src/engine/network/endpoints.js'

const KNOWN = ['front', 'back', 'late']

/** `on`: networks that the container has endpoints on; `recorded`: those of its record, each with the id that it had. */
async function agreed(on: readonly string[], recorded: Record<string, string>, networkMode = 'front') {
  const left: string[] = []
  const sandbox = () => ({ endpoints: on.filter((id) => !left.includes(id)).map((networkId) => ({ networkId })) })
  const networks = {
    networks: () => KNOWN.map((name) => ({ id: `id-${name}`, name })),
    leave: async (_: string, id: string) => void left.push(id),
    sandbox,
  }
  const endpoints = Object.fromEntries(Object.entries(recorded).map(([name, NetworkID]) => [name, { NetworkID }]))
  const container = { id: 'c', record: { networkMode, endpoints }, sandbox: sandbox() }
  await reconcileNetworks(
    { networks, logger: nullLogger } as unknown as EngineContext,
    container as unknown as Container,
  )
  return {
    left,
    recorded: Object.keys(container.record.endpoints),
    on: container.sandbox.endpoints.map((e) => e.networkId),
  }
}

test('a connection that was not recorded yet is taken back, a half-made disconnection is recorded', async (t) => {
  const both = { front: 'id-front', back: 'id-back' }
  t.deepEqual(await agreed(['id-front', 'id-back'], both), {
    left: [],
    recorded: ['front', 'back'],
    on: ['id-front', 'id-back'],
  })
  t.deepEqual(await agreed(['id-front', 'id-late'], { front: 'id-front' }), {
    left: ['id-late'],
    recorded: ['front'],
    on: ['id-front'],
  })
  t.deepEqual((await agreed(['id-front'], both)).recorded, ['front'])
})

test('networks that are gone stay in the record, and one by its name is enough', async (t) => {
  t.deepEqual((await agreed(['id-front'], { front: '', gone: 'id-gone' })).recorded, ['front', 'gone'])
  t.deepEqual((await agreed(['id-front'], { front: '' })).left, [])
  t.deepEqual((await agreed(['id-front'], {}, 'container:other')).left, [])
})
