// What prunes keep, and what they report when they fail halfway.
import test from 'ava'
import fastify from 'fastify'
import {
  BackupJob,
  BackupRun,
  CleanUp,
  CopyState,
  JobResult,
  Volume,
  VolumeCopy,
  VolumeSize,
  VolumeSpec,
  VolumeState,
} from '#proto'
import { type PruneRetiredModules, pruneRetiredCopies } from '../../src/api/prune-retired.js'
import { registerVolumes } from '../../src/api/routes/volumes.js'
import { conflict, unavailable } from '../../src/common/index.js'
import { FEATURES } from '../../src/common/rules/features.js'
import { systemPrune } from '../../src/daemon/system-prune.js'
import { type ClusterVolume, listVolumes } from '../../src/manager/index.js'
import { volumeJobId } from '../../src/manager/objects/index.js'
import { startCluster } from '../manager/support/cluster.js'

interface Changes {
  readonly current?: Partial<VolumeCopy>
  readonly retired?: Partial<VolumeCopy>
  readonly job?: Partial<BackupJob>
}

/** The volume db, with its current copy and two retired ones on n1. */
async function listing({ current, retired, job }: Changes = {}): Promise<ClusterVolume[]> {
  const c = await startCluster(0)
  const db = { name: 'db', volumeId: 'db' }
  const volumes = [
    VolumeCopy.create({ ...db, id: 'now', generation: 2, ...current }),
    ...['1-a', '2-b'].map((id) => VolumeCopy.create({ ...db, id, state: CopyState.COPY_RETIRED, ...retired })),
  ]
  await c.addNode('n1', { features: [...FEATURES], volumes })
  await c.stop()
  await c.store.update((tx) => {
    const spec = VolumeSpec.create({ annotations: { name: 'db', labels: {} } })
    tx.create(
      'volume',
      Volume.create({ id: 'db', spec, home: 'n1', copyId: 'now', generation: 2, state: VolumeState.VOLUME_CREATED }),
    )
    tx.create('backupJob', BackupJob.create({ id: volumeJobId('db'), ...job }))
  })
  return listVolumes(c.store.view())
}

const prune = (modules: Partial<PruneRetiredModules>, names: string[] = []): ReturnType<typeof pruneRetiredCopies> =>
  pruneRetiredCopies(names, { list: listing, hostname: (id) => id, remove: async () => ({ Size: 1 }), ...modules })

const FAILED: Changes = { current: { size: VolumeSize.create({ mountError: 'bad superblock' }) } }
const loading = BackupRun.create({
  result: JobResult.RUN_UNDER_WAY,
  restore: { isEmptied: true, members: [] } as never,
})
const UNUSABLE: Record<string, Changes> = {
  'on a file system that has failed': FAILED,
  'incomplete after a failed restore': { job: { partlyLoadedCopyId: 'now' } },
  'being restored': { job: { runs: [loading] } },
  'missing on its home': { current: { id: 'other' }, retired: { name: 'former.group', members: ['db'] } },
}

for (const [status, changes] of Object.entries(UNUSABLE))
  test(`the retired copies with a volume that is ${status} are pruned only by name`, async (t) => {
    const list = (): Promise<ClusterVolume[]> => listing(changes)
    const { Deleted, Warnings } = await prune({ list })
    t.deepEqual(Deleted, [])
    t.regex(Warnings.join('\n'), new RegExp(`^kept the retired copies of volume db, which is ${status}.*last data$`))
    t.is((await prune({ list }, [changes.retired?.name ?? 'db'])).Deleted.length, 2)
  })

test('a volume that fails during a prune keeps its remaining retired copies', async (t) => {
  let removed = 0
  await prune({ list: () => listing(removed > 0 ? FAILED : {}), remove: async () => ({ Size: ++removed }) })
  t.is(removed, 1)
})

test('a copy is not reported as kept if its node may have removed it', async (t) => {
  const { Warnings } = await prune({
    async remove(_, id, onSent) {
      onSent()
      throw id === '1-a' ? new Error('socket hang up') : unavailable('nodeRefused', 'in use', { status: 409 })
    },
  })
  t.deepEqual(Warnings, [
    'could not confirm the removal of a copy of volume db on n1: socket hang up',
    'kept a copy of volume db on n1: in use',
  ])
})

test('a prune goes on after a failure, and its error names what it has removed', async (t) => {
  const errors: Record<string, Error> = { b: new Error('I/O error'), c: conflict('volumeInUse', 'in use') }
  const volumes = {
    list: async () => [...'abcd'].map((name) => ({ name, driver: 'local', anonymous: true })),
    onCreate: () => () => {},
    users: () => [],
    usage: async () => 0,
    remove: async (name: string) => (errors[name] ? Promise.reject(errors[name]) : {}),
  }
  const app = fastify()
  t.teardown(() => app.close())
  registerVolumes(app, { engine: { volumes, events: { publish: () => {} } } } as never)
  t.like((await app.inject({ method: 'POST', url: '/volumes/prune' })).json(), {
    message: 'the prune has failed for b: I/O error; it has removed a, d',
  })
})

test("the error of a node's prune names the steps that are done", async (t) => {
  const post = async (path: string): Promise<object> =>
    path === '/images/prune' ? Promise.reject(new Error('I/O error')) : { SpaceReclaimed: 2 }
  await t.throwsAsync(systemPrune({ post }, CleanUp.create({ volumes: true })), {
    message: 'I/O error (already pruned: containers, networks, volumes, which has freed 6 bytes)',
  })
})
