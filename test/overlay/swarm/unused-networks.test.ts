import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import { Annotations, Driver, Network, NetworkSpec } from '#proto'
import { KeyedMutex, nullLogger, timerOf } from '../../../src/common/index.js'
import {
  ClusterNetworks,
  type LocalNetworkProvider,
  type SandboxProvider,
} from '../../../src/overlay/cluster-networks.js'
import type { OverlayContext } from '../../../src/overlay/context.js'
import type { Attachment } from '../../../src/overlay/drivers/driver.js'
import type { IngressMesh } from '../../../src/overlay/ingress/mesh.js'
import { overlayOptions } from '../../../src/overlay/options.js'
import { until } from '../../support/until.js'

test('a network of the cluster that no container has joined in time is forgotten; one in use stays', async (t) => {
  const dir = mkdtempSync(join(tmpdir(), 'shoal-unused-'))
  t.teardown(() => rmSync(dir, { recursive: true }))
  const due: (() => void)[] = []
  const clock = {
    after: (_ms: number, fn: () => void) => {
      due.push(fn)
      return timerOf(() => {})
    },
  }
  const options = overlayOptions({ root: dir, runDir: dir })
  const native = { netAddresses: async () => [], netLinks: async () => [] }
  const ctx = { options, native, log: nullLogger, locks: new KeyedMutex(), clock }
  const here = new Set<string>()
  const local = {
    byName: () => null,
    get: (id: string) => (here.has(id) ? {} : null),
    create: async (_: unknown, { clusterId }: { clusterId: string }) => void here.add(clusterId),
    remove: async (id: string) => void here.delete(id),
  }
  const done = async (): Promise<void> => {}
  const mesh = { setMembers() {}, apply: done, destroy: done, removeTable: done }
  const networks = new ClusterNetworks(
    ctx as unknown as OverlayContext,
    local as unknown as LocalNetworkProvider,
    mesh as unknown as IngressMesh,
  )
  const attachmentsOf = (id: string): Attachment[] => (id === 'used' ? [{} as Attachment] : [])
  await networks.load({ attachmentsOf } as unknown as SandboxProvider)
  await networks.resume()
  await networks.clusterJoined({ nodeId: 'node', dataPathAddress: '10.0.0.1' })
  for (const id of ['used', 'unused']) {
    const annotations = Annotations.create({ name: id })
    const spec = NetworkSpec.create({ annotations, driverConfig: Driver.create({ name: 'macvlan' }) })
    await networks.ensureSwarmNetwork(Network.create({ id, spec }))
  }
  t.deepEqual([...here], ['used', 'unused'])
  for (const fire of due) fire()
  await until('one is gone', () => here.size === 1)
  t.deepEqual([...here], ['used'])
})
