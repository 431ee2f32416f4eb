import test from 'ava'
import { ClusterMember, NetworkUpdate } from '#proto'
import { KeyedMutex, nullLogger } from '../../../src/common/index.js'
import { ClusterNetworks } from '../../../src/overlay/cluster-networks.js'
import { overlayOptions } from '../../../src/overlay/options.js'
import { FakeClock } from '../../manager/support/fake-clock.js'
import { temporaryDir } from '../../worker/support.js'
import { fullUpdate, overlayNetwork } from '../support/cluster.js'

const done = async (): Promise<void> => {}
const none = async (): Promise<never[]> => []

test('the routing mesh serves a new ingress network that arrived before the old one was removed', async (t) => {
  const dir = await temporaryDir(t)
  const ctx = {
    options: overlayOptions({ root: dir, runDir: dir }),
    native: {
      netLink: done,
      netLinks: none,
      netAddresses: none,
      netNeighbours: none,
      netRoutes: none,
      netnsDelete: done,
    },
    fastPath: { reconcile: done, forget() {} },
    log: nullLogger,
    locks: new KeyedMutex(),
    clock: new FakeClock(),
  }
  const calls: string[] = []
  const mesh = {
    setMembers() {},
    apply: done,
    secure: done,
    removeTable: done,
    ensure: async ({ layout }: { layout: { segments: { subnet: string }[] } }) =>
      calls.push(`ensure ${layout.segments[0]!.subnet}`),
    updateNodes: async () => calls.push('updateNodes'),
    syncPorts: async () => calls.push('syncPorts'),
    destroy: async () => calls.push('destroy'),
  }
  const networks = new ClusterNetworks(ctx as never, { byName: () => null } as never, mesh as never)
  await networks.load({ attachmentsOf: () => [], networkChanged: done } as never)
  await networks.resume()
  const self = { nodeId: 'node1', dataPathAddress: '10.88.0.1' }
  await networks.clusterJoined(self)
  await networks.applyMembers({
    members: [ClusterMember.create({ ...self, ingressIndex: 1 })],
    dataPathPort: 4789,
    dataPath: null,
  })

  const old = overlayNetwork({ ingress: true })
  await networks.applyNetworkUpdate(fullUpdate(old, 1, {}))
  const replacement = overlayNetwork({ ingress: true, id: 'n'.repeat(25), subnet: '10.0.9.0/24', vni: 4200 })
  await networks.applyNetworkUpdate(fullUpdate(replacement, 1, {}))
  await networks.applyNetworkUpdate(NetworkUpdate.create({ networkId: old.id, withdrawn: true }))
  t.deepEqual(calls.slice(-4), ['destroy', 'ensure 10.0.9.0/24', 'updateNodes', 'syncPorts'])
})
