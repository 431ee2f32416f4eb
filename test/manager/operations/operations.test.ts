import test from 'ava'
import { Deployment, MoveVolumeRequest, NodeAvailability, OperationState, StepPhase } from '#proto'
import { STACK_LABEL } from '../../../src/common/index.js'
import { OperationControl } from '../../../src/manager/operations/operation-control.js'
import { listVolumes } from '../../../src/manager/volume-model/listing.js'
import { deployStack, serviceSpec } from '../../simulation/cluster/commands.js'
import { MINUTE_MS } from '../../simulation/cluster/scripted-cluster.js'
import { reboot, testOn } from '../maintenance/script.js'
import { startCluster, type TestCluster } from '../support/cluster.js'
import { create, rebalance } from '../support/placement.js'

const operationsOf = ({ store, clock }: TestCluster): OperationControl =>
  new OperationControl({
    store,
    clock,
    link: { leading: true, call: (local) => local(), read: (local) => local() },
    authorise: (peer) => peer!,
    readBarrier: async () => {},
  })

async function beginDeploy(c: TestCluster): Promise<void> {
  await create(c, 'shop_web', { [STACK_LABEL]: 'shop' }, { replicas: 4 })
  await c.store.update((tx) => tx.create('deployment', Deployment.create({ id: 'd', stack: 'shop', isCurrent: true })))
}

testOn('m1 w1', 'while a node is rebooted, a move to it waits', async (t, c) => {
  const api = c.features.operations
  await c.setAvailability('w1', NodeAvailability.PAUSE)
  await c.createService('db', { volumes: ['data'] })
  await c.setAvailability('w1', NodeAvailability.ACTIVE)
  // With a task that stays, the node is not drained, and can be a target.
  await c.createService('files', { volumes: ['files'] })
  const { id } = await c.api.start(reboot({ nodes: ['w1'], allowDowntime: true }))
  await c.until(() => c.step('w1').phase === StepPhase.STEP_REBOOTING)
  const move = await c.features.volumes.move(MoveVolumeRequest.create({ name: 'data', nodeId: 'w1' }))
  t.is(listVolumes(c.store.view())[0]!.status, 'the move waits: node w1 is being rebooted')
  await c.until(() => c.step('w1').phase === StepPhase.STEP_VERIFYING)
  t.is(listVolumes(c.store.view())[0]!.status, 'being copied to w1')
  await api.cancel(move.id)
  await c.finish()
  t.is((await api.get(id)).state, 'completed')
  t.deepEqual(await api.list(), [])
  await t.throwsAsync(api.cancel(move.id), { message: /has already ended: cancelled/ })
  await t.throwsAsync(api.cancel('x'), { message: /operation x not found/ })
})

testOn('m1 w1', 'a reboot waits for a deploy on its node, and can be cancelled meanwhile', async (t, c) => {
  c.sim.images.set('app:1', { startMs: 10 * MINUTE_MS })
  void deployStack(c.sim, 'shop', [serviceSpec('shop_web', { replicas: 4 })])
  await c.settle()
  const { id } = await c.api.start(reboot({ nodes: ['w1'] }))
  await c.skip(MINUTE_MS)
  t.regex(c.operation.message, /stack shop is being deployed/)
  await c.features.operations.cancel(id)
  t.deepEqual([c.operation.state, c.did('reboot')], [OperationState.OPERATION_CANCELLED, []])
})

test('a rebalance skips a stack until its deploy has ended', async (t) => {
  const c = await startCluster(1)
  const api = operationsOf(c)
  await beginDeploy(c)
  await c.addNode('n2')
  t.like(await rebalance(c), { id: '', skipped: [{ reason: 'is being deployed' }] })
  await api.cancel('d')
  const first = await rebalance(c)
  t.like(await api.list(), [{ id: first.id, kind: 'rebalance', state: 'running' }])
  await api.cancel(first.id)
  t.is((await api.get(first.id)).state, 'cancelled')
  const second = await rebalance(c)
  await c.clock.advance(MINUTE_MS)
  t.is((await api.get(second.id)).state, 'completed')
})
