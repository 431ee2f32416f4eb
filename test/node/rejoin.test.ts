// With real managers, certificates and logs: what test/node/join.test.ts goes through with imitated ones.
import { join } from 'node:path'
import test from 'ava'
import { nullLogger, systemClock, systemRng } from '../../src/common/index.js'
import { createManager } from '../../src/manager/index.js'
import { ClusterNode, type ClusterNodeModules } from '../../src/node/cluster-node.js'
import { NodeStateStore } from '../../src/node/node-state-store.js'
import { createAgent } from '../../src/worker/index.js'
import { ManagerLab } from '../manager/lab.js'
import { freePort } from '../support/free-port.js'
import { until } from '../support/until.js'
import { FakeExecutor } from '../worker/fake-executor.js'

test('a node that died between its certificate as a manager and its log joins the managers when it starts again', async (t) => {
  const lab = await ManagerLab.create()
  t.teardown(() => lab.close())
  const [first] = lab.managers as [(typeof lab.managers)[0]]
  const token = (await lab.cluster()).rootCa!.managerToken
  const identity = await lab.ca.join({ remote: first.address, token, availability: 0 })
  const address = `127.0.0.1:${await freePort()}`
  const dir = join(lab.dir, 'promoted')
  const place = { listenAddress: address, advertiseAddress: address, dataPathAddress: '127.0.0.1', autolock: false }
  // Its own address is among those that sessions told.
  const remoteManagers = [address, first.address].map((a) => ({ nodeId: '', address: a }))
  await new NodeStateStore(dir).save({ ...place, remoteManagers }, identity)

  const node = new ClusterNode({ dir, scratchDir: lab.dir, defaultAdvertiseAddr: '', tickMs: 50 }, {
    ...{ clock: systemClock, rng: systemRng, logger: nullLogger, ca: lab.ca, createManager, createAgent },
    networks: { clusterJoined: async () => {}, clusterLeft: async () => {}, memberCount: () => 0 },
    ...{ disconnect: async () => {}, executor: new FakeExecutor(), publish: () => {} },
  } as unknown as ClusterNodeModules)
  t.teardown(() => node.stop())
  await node.start()
  await until('it is a voter', () => {
    const own = first.manager.status().members.find((m) => m.nodeId === identity.nodeId)
    return own && !own.learner && node.state().controlAvailable
  })
  t.like(node.state(), { localNodeState: 'active', error: '' })
})
