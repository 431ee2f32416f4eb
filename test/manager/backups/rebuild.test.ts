// Which backups a rebuild restores.

import test from 'ava'
import {
  AlertReceiver,
  AlertState,
  Annotations,
  BackupResult,
  Cluster,
  ClusterSpec,
  ContainerSpec,
  Driver,
  Mount,
  MountType,
  Network,
  NetworkAttachmentConfig,
  NetworkSpec,
  Service,
  ServiceSpec,
  StackAllowlist,
  StoreSnapshot,
  TaskSpec,
} from '#proto'
import { newObjectId } from '../../../src/common/index.js'
import { checkOtherClusters } from '../../../src/manager/backups/other-clusters.js'
import { planRebuild } from '../../../src/manager/backups/rebuild.js'
import { sealRehearsal } from '../../../src/manager/backups/sealed-rebuild.js'
import { type BackupScript, MINUTE, SNAPSHOT, testBackups, withBackups } from './script.js'

function rebuild(old: BackupScript, key: string): ReturnType<typeof planRebuild> {
  const saved = old.savedState()
  const access = { url: '/mnt/b', key, credentials: {} }
  return planRebuild(saved, { access, atMs: 0, isReadOnly: false, restoresVolumes: true, nowMs: 0, newId: newObjectId })
}

test.serial("a rebuild restores the volume that the service used, not a later backup of another node's", async (t) => {
  const stray = { ...SNAPSHOT, id: 'ffff', timeMs: 2000, nodeId: 'w2' }
  const { state } = await withBackups(async (old) => {
    const key = await old.addTarget()
    await old.deploy({})
    await old.addVolume('w2', 'db')
    old.answers.backupVolume = { result: BackupResult.create({ snapshots: [stray] }) }
    await old.backUp({ volumes: ['db'], node: 'w2' })
    return rebuild(old, key)
  })
  await withBackups(async (c) => {
    c.setBackups([SNAPSHOT, stray])
    await c.addVolume('w2', 'db')
    for (const name of ['w1', 'w2']) await c.disconnect(name)
    await c.importState(state)
    t.is(c.last('stageVolume').operation.stageVolume!.snapshot?.id, SNAPSHOT.id)
  })
})

testBackups('a rebuild leaves a volume waiting whose latest backup has shrunk', async (t, old) => {
  const key = await old.addTarget()
  await old.deploy({})
  await old.backUp()
  t.deepEqual(rebuild(old, key).plan.warnings, [])
  const shrinkage = { previous: { ...SNAPSHOT, sizeBytes: 589_000 }, sizeBytes: 7, timeMs: 2000 }
  old.answers.backupVolume = {
    result: BackupResult.create({ snapshots: [{ ...SNAPSHOT, id: 'ffff', timeMs: 2000 }], shrinkage }),
  }
  await old.backUp()
  const { warnings, restores, withoutBackup } = rebuild(old, key).plan
  t.regex(
    warnings.join(),
    /^db is not restored, .* has shrunk .* --snapshot abcd db", or the latest .* --snapshot ffff db"$/,
  )
  t.deepEqual([restores, withoutBackup], [[], []])
})

test('a rehearsal denies all egress, and stops the services that would bypass that', (t) => {
  const service = (id: string, task: Partial<TaskSpec>) =>
    Service.create({
      id,
      spec: ServiceSpec.create({ annotations: Annotations.create({ name: id }), task: TaskSpec.create(task) }),
    })
  const mounting = (type: string, readonly = false) => {
    const volumeDriver = Driver.create({ name: 'local', options: { type } })
    return {
      container: ContainerSpec.create({
        mounts: [Mount.create({ type: MountType.VOLUME, source: 'v', readonly, volumeDriver })],
      }),
    }
  }
  const grants = ['egress', 'port'].map((kind) => ({ kind, value: '' }))
  const { state } = sealRehearsal(
    StoreSnapshot.create({
      clusters: [Cluster.create({ spec: ClusterSpec.create() })],
      networks: ['overlay', 'macvlan'].map((name) =>
        Network.create({ id: `${name}-id`, spec: NetworkSpec.create({ driverConfig: Driver.create({ name }) }) }),
      ),
      stackAllowlists: [StackAllowlist.create({ id: 'shop', grants })],
      alertStates: [
        AlertState.create({ receivers: [AlertReceiver.create({ heartbeatUrl: 'https://example.com/up' })] }),
      ],
      services: [
        ...['overlay-id', 'macvlan-id', 'host', 'none'].map((target) =>
          service(target, { networks: [NetworkAttachmentConfig.create({ target })] }),
        ),
        service('nfs', mounting('nfs')),
        service('nfs-reader', mounting('nfs', true)),
        service('tmpfs', mounting('tmpfs')),
      ],
    }),
  )
  t.deepEqual(state.alertStates[0]!.receivers, [])
  t.deepEqual(state.clusters[0]!.spec!.deniedEgress!.ranges, ['0.0.0.0/0', '::/0'])
  t.deepEqual(
    state.stackAllowlists[0]!.grants.map(({ kind }) => kind),
    ['port'],
  )
  t.deepEqual(
    state.services.flatMap(({ id, halt }) => (halt ? id : [])),
    ['macvlan-id', 'host', 'nfs'],
  )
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

for (const [restoresVolumes, delayMs, expected] of [
  [true, MINUTE, ['volume', 'state']],
  [false, MINUTE, ['state']],
  [true, 31 * MINUTE, []],
] as const)
  testBackups(
    `${delayMs} ms after a rebuild ${restoresVolumes ? 'with' : 'without'} volumes, only the first backups remove locks, of: ${expected.join(', ') || 'nothing'}`,
    async (t, c) => {
      const access = { url: '/mnt/b', key: await c.addTarget(), credentials: {} }
      await c.deploy({})
      await c.backUp()
      await c.wait(MINUTE)
      const saved = c.savedState()
      const options = { access, atMs: 0, isReadOnly: false, restoresVolumes, nowMs: c.now(), newId: newObjectId }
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
    },
  )
