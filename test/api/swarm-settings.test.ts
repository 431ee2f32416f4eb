import test, { type ExecutionContext } from 'ava'
import { AnyObject, Cluster, Node, NodeAvailability, NodeSpec, type UpdateRequest } from '#proto'
import { clusterSpecFrom } from '../../src/api/convert/swarm.js'
import { ask, serve } from './serve.js'

const SPEC = clusterSpecFrom({ Dispatcher: { HeartbeatPeriod: 20e9 }, AutoRebalance: true })
/** What `docker swarm init --force-new-cluster` sends without further flags. */
const DOCKER_BODY = {
  ListenAddr: '0.0.0.0:2377',
  ForceNewCluster: true,
  AutoLockManagers: false,
  Spec: {
    Labels: null,
    Orchestration: {},
    Raft: { ElectionTick: 0, HeartbeatTick: 0 },
    Dispatcher: {},
    CAConfig: {},
    TaskDefaults: {},
    EncryptionConfig: { AutoLockManagers: false },
  },
}

async function manager(t: ExecutionContext) {
  const updates: UpdateRequest[] = []
  const meta = { createdAt: null, updatedAt: null, version: { index: 7 } }
  const control = {
    list: async () => ({ objects: [AnyObject.create({ cluster: Cluster.create({ id: 'c1', meta, spec: SPEC }) })] }),
    get: async () => ({ object: AnyObject.create({ node: Node.create({ id: 'n1', meta, spec: NodeSpec.create() }) }) }),
    update: async (request: UpdateRequest) => updates.push(request),
  }
  const socket = await serve(t, {
    control,
    cluster: { init: async () => 'n1', state: () => ({ localNodeState: 'active' }) },
  })
  return { updates, post: (path: string, body: object) => ask(socket, 'POST', path, body) }
}

test('--force-new-cluster applies the options that are given, and keeps all other settings', async (t) => {
  const { updates, post } = await manager(t)
  t.is((await post('/swarm/init', DOCKER_BODY)).status, 200)
  t.is(updates.length, 0)
  const Spec = { ...DOCKER_BODY.Spec, Orchestration: { TaskHistoryRetentionLimit: 0 } }
  const body = { ...DOCKER_BODY, Spec, AutoLockManagers: true, Availability: 'drain', DataPathPort: 7777 }
  t.regex(String((await post('/swarm/init', body)).headers.warning), /keeps its data path port/)
  t.deepEqual(updates[0]!.spec!.cluster, { ...SPEC, autoLockManagers: true, taskHistoryRetentionLimit: 0 })
  t.is(updates[0]!.version!.index, 7)
  t.is(updates[1]!.spec!.node!.availability, NodeAvailability.DRAIN)
})

test('--force-new-cluster outside a swarm creates one, and says that it is empty', async (t) => {
  const requests: object[] = []
  const cluster = { init: async (r: object) => String(requests.push(r)), state: () => ({ localNodeState: 'inactive' }) }
  const answer = await ask(await serve(t, { cluster }), 'POST', '/swarm/init', { ...DOCKER_BODY, DataPathPort: 7777 })
  t.is(answer.status, 200)
  t.regex(String(answer.headers.warning), /the new swarm is empty/)
  t.like(requests[0], { forceNewCluster: false, dataPathPort: 7777 })
})

test('an update with another name than default is applied, with a warning', async (t) => {
  const { updates, post } = await manager(t)
  t.is((await post('/swarm/update?version=7', { Name: 'default' })).headers.warning, undefined)
  t.regex(String((await post('/swarm/update?version=7', { Name: 'other' })).headers.warning), /Name has no effect/)
  t.is(updates.length, 2)
})
