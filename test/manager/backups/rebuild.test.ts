// Which backups a rebuild restores.

import test from 'ava'
import { BackupResult, StoreSnapshot } from '#proto'
import { newObjectId } from '../../../src/common/index.js'
import { withoutStaleRun } from '../../../src/manager/backups/jobs.js'
import { checkOtherClusters } from '../../../src/manager/backups/other-clusters.js'
import { planRebuild } from '../../../src/manager/backups/rebuild.js'
import { Cluster, MINUTE, SNAPSHOT } from './cluster.js'

function rebuild(old: Cluster, key: string): ReturnType<typeof planRebuild> {
  const saved = StoreSnapshot.decode(Buffer.concat([...old.store.snapshot()]))
  const access = { url: '/mnt/b', key, credentials: {} }
  return planRebuild(saved, { access, atMs: 0, isReadOnly: false, restoresVolumes: true, nowMs: 0, newId: newObjectId })
}

test("a rebuild restores the volume that the service used, not a later backup of another node's", async (t) => {
  const old = await Cluster.create(t)
  const key = await old.addTarget()
  await old.addNode('w2', { volumes: ['db'] })
  await old.deploy({})
  await old.runTask('w1')
  const stray = { ...SNAPSHOT, id: 'ffff', timeMs: 2000, nodeId: 'w2' }
  old.answer = { result: BackupResult.create({ snapshots: [stray] }) }
  await old.backUp({ volumes: ['db'], node: 'w2' })
  const { state } = rebuild(old, key)

  const c = await Cluster.create(t)
  c.snapshots = [SNAPSHOT, stray]
  await c.addNode('w2', { volumes: ['db'] })
  for (const id of ['w1', 'w2']) await c.setDown(id)
  await c.store.update((tx) => {
    for (const kind of ['service', 'volume', 'backupTarget'] as const) tx.create(kind, state[`${kind}s`][0]!)
    for (const job of state.backupJobs) tx.create('backupJob', withoutStaleRun(job))
  })
  await c.wait(10_000)
  t.is(c.received.find(({ operation }) => operation.stageVolume)?.operation.stageVolume?.snapshot?.id, SNAPSHOT.id)
})

test('a rebuild warns before it restores a backup that has shrunk', async (t) => {
  const old = await Cluster.create(t)
  const key = await old.addTarget()
  await old.deploy({})
  await old.backUp()
  t.deepEqual(rebuild(old, key).plan.warnings, [])
  const shrinkage = { previous: { ...SNAPSHOT, sizeBytes: 589_000 }, sizeBytes: 7, timeMs: 2000 }
  old.answer = { result: BackupResult.create({ snapshots: [{ ...SNAPSHOT, id: 'ffff', timeMs: 2000 }], shrinkage }) }
  await old.backUp()
  t.regex(rebuild(old, key).plan.warnings.join(), /^db: the backup has shrunk .* restore --snapshot abcd db/)
})

test('the empty state of a new cluster that was given the target is not rebuilt in place of the old one', (t) => {
  const state = (clusterId: string, day: number) => ({ ...SNAPSHOT, clusterId, timeMs: Date.UTC(2026, 0, day) + 500 })
  const all = [state('old', 1), state('old', 2), state('new', 3)]
  const choice = 'for cluster old, use --at 2026-01-02T00:00:00Z'
  t.throws(() => checkOtherClusters(all, all[2]!, { atMs: 0, hasServices: false }), {
    message: `the latest state is of cluster new, which had no services: ${choice}`,
  })
  const warnings = [`the target also has the backups of another cluster: ${choice}`]
  t.deepEqual(checkOtherClusters(all, all[2]!, { atMs: 0, hasServices: true }), warnings)
  t.deepEqual(checkOtherClusters(all, all[2]!, { atMs: Date.UTC(2026, 0, 3), hasServices: false }), warnings)
  t.deepEqual(checkOtherClusters(all, all[1]!, { atMs: Date.UTC(2026, 0, 2), hasServices: true }), [])
  t.deepEqual(checkOtherClusters(all.slice(2), all[2]!, { atMs: 0, hasServices: false }), [])
})

test('only the first backups after a rebuild remove locks, and none of a volume whose node may still run', async (t) => {
  for (const [restoresVolumes, delayMs, expected] of [
    [true, MINUTE, ['volume', 'state']],
    [false, MINUTE, ['state']],
    [true, 31 * MINUTE, []],
  ] as const) {
    const c = await Cluster.create(t)
    const access = { url: '/mnt/b', key: await c.addTarget(), credentials: {} }
    await c.deploy({})
    await c.backUp()
    await c.wait(MINUTE)
    const saved = StoreSnapshot.decode(Buffer.concat([...c.store.snapshot()]))
    const options = { access, atMs: 0, isReadOnly: false, restoresVolumes, nowMs: c.clock.now(), newId: newObjectId }
    const { state } = planRebuild(saved, options)
    await c.store.update((tx) => {
      for (const { id, rebuiltMs } of state.backupJobs)
        tx.update('backupJob', { ...tx.get('backupJob', id)!, rebuiltMs })
    })
    await c.wait(delayMs)
    for (const _ of ['first', 'second']) {
      await c.backUp()
      await c.wait(MINUTE)
    }
    const unlocked = c.received.flatMap(({ operation: { backupVolume, backupState } }) =>
      backupVolume?.removeLocks ? ['volume'] : backupState?.removeLocks ? ['state'] : [],
    )
    t.deepEqual(unlocked, [...expected])
  }
})
