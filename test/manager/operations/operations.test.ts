import test from 'ava'
import { Deployment, OperationState, Volume, VolumeMove, VolumeSpec } from '#proto'
import { STACK_LABEL } from '../../../src/common/index.js'
import { OperationControl } from '../../../src/manager/operations/operation-control.js'
import { listVolumes } from '../../../src/manager/volumes/listing.js'
import { MaintenanceCluster, MINUTE_MS, reboot } from '../maintenance/cluster.js'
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

const addVolume = (c: TestCluster, move: VolumeMove | null) => {
  const spec = VolumeSpec.create({ annotations: { name: 'data', labels: {} } })
  return c.store.update((tx) => tx.create('volume', Volume.create({ id: 'v', spec, home: 'm1', move })))
}

async function beginDeploy(c: TestCluster): Promise<void> {
  await create(c, 'shop_web', { [STACK_LABEL]: 'shop' }, { replicas: 4 })
  await c.store.update((tx) => tx.create('deployment', Deployment.create({ id: 'd', stack: 'shop', isCurrent: true })))
}

test('while a node is rebooted, a move to it waits', async (t) => {
  const c = await MaintenanceCluster.of('m1', 'w1')
  const api = operationsOf(c)
  const { id } = await c.api.start(reboot({ nodes: ['w1'] }))
  await addVolume(c, VolumeMove.create({ id: 'm', target: 'w1' }))
  t.is(listVolumes(c.store.view())[0]!.status, 'the move waits: node w1 is being rebooted')
  await c.finish()
  t.is((await api.get(id)).state, 'completed')
  t.is(listVolumes(c.store.view())[0]!.status, 'being copied to w1')
  await api.cancel('m')
  t.deepEqual(await api.list(), [])
  await t.throwsAsync(api.cancel('m'), { message: /has already ended: cancelled/ })
  await t.throwsAsync(api.cancel('x'), { message: /operation x not found/ })
})

test('a reboot waits for a deploy on its node, and can be cancelled meanwhile', async (t) => {
  const c = await MaintenanceCluster.of('m1', 'w1')
  await beginDeploy(c)
  const { id } = await c.api.start(reboot({ nodes: ['w1'] }))
  await c.clock.advance(MINUTE_MS)
  t.regex(c.operation.message, /stack shop is being deployed/)
  await operationsOf(c).cancel(id)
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
