import { BackupResult, JobResult, UpdateConfig, UpdateOrder } from '#proto'
import { imageBackupProblems } from '../../../src/manager/backups/image-problems.js'
import { inLoadOrder, savedImages } from '../../../src/manager/backups/service-images.js'
import { serviceSpec, updateService } from '../../simulation/cluster/commands.js'
import { type BackupScript, MINUTE, testBackups } from './script.js'

const DIGEST = `sha256:${'1'.repeat(64)}`
const PREVIOUS = `app:1@sha256:${'2'.repeat(64)}`

/** The service db has run PREVIOUS on w1, and is updated to app:2. */
async function setUp(c: BackupScript): Promise<void> {
  c.sim.images.set('app:2', { digest: DIGEST })
  await c.createService('db', { image: PREVIOUS, volumes: ['db'] })
  await update(c, 'app:2')
  await c.addTarget()
}

async function update(c: BackupScript, image: string): Promise<void> {
  await c.wait(MINUTE)
  const spec = { update: UpdateConfig.create({ order: UpdateOrder.START_FIRST }) }
  await updateService(c.sim, 'db', () => serviceSpec('db', { image, spec }))
  await c.settle()
}

const sent = (c: BackupScript) => c.received.flatMap(({ operation }) => operation.backupImages ?? [])
const problems = (c: BackupScript): string[] => imageBackupProblems(c.store.view(), c.now()).map((p) => p.cause)

testBackups(
  "the state names the images of current and previous specifications, and the leader's node saves them",
  async (t, c) => {
    await setUp(c)
    await c.disconnect('w1')
    await c.backUp({})
    const [state, images] = c.received.slice(-2)
    const keys = [PREVIOUS, `app:2#${DIGEST}`]
    t.deepEqual(state!.operation.backupState!.images, keys)
    t.like(images, { nodeId: 'm1', operation: { repository: { url: '/mnt/b/images' } } })
    t.like(sent(c)[0]!.images, [
      { reference: PREVIOUS, isOnNode: false, downHostname: 'w1' },
      { reference: 'app:2', digest: DIGEST, services: ['db'], isOnNode: true },
    ])
    t.like(savedImages([c.service], keys), [{ reference: PREVIOUS }, { digest: DIGEST }])
    t.like(savedImages([c.service], []), [{ reference: PREVIOUS }, { reference: 'app:2', digest: '' }])
  },
)

testBackups('all images are backed up for one run, or for a target', async (t, c) => {
  await setUp(c)
  await c.backUp({ volumes: ['db'], includesAllImages: true })
  await c.wait(MINUTE)
  await c.backUp({})
  await c.backups.updateTarget({ name: 'main', includesAllImages: true })
  await c.backUp({})
  t.deepEqual(
    sent(c).map((operation) => operation.includesAll),
    [true, false, true],
  )
})

testBackups('a failed image backup keeps the state, is a problem, and is repeated soon', async (t, c) => {
  await setUp(c)
  c.answers.backupImages = { result: BackupResult.create({ imageErrors: ['app:2: no space left'] }) }
  await c.backUp({})
  t.like(c.runs('swarm/main'), [{ result: JobResult.RUN_COMPLETE, snapshot: { mode: 'swarm' } }])
  t.deepEqual(problems(c), ['has images that are not backed up to main: app:2: no space left'])
  c.answers.backupImages = { failure: { kind: 'forbidden', code: 'targetDenied', message: 'denied' } }
  await c.backUp({})
  t.regex(problems(c).join(), /denied$/)
  delete c.answers.backupImages
  await c.wait(61 * MINUTE)
  t.deepEqual(problems(c), [])
})

testBackups(
  'the image that only running tasks name, as after two failed updates, is saved and restored',
  async (t, c) => {
    await setUp(c)
    for (const image of ['app:3', 'app:4']) {
      c.sim.images.set(image, { failure: 'pull' })
      await update(c, image)
    }
    // An older leader keeps no stable specification.
    await c.store.update((tx) =>
      tx.update('service', {
        ...tx.get('service', c.service.id)!,
        previousSpec: serviceSpec('db', { image: 'app:3' }),
        stableSpec: null,
      }),
    )
    await c.backUp({})
    const keys = c.last('backupState').operation.backupState!.images
    t.deepEqual(keys, ['app:3', `app:2#${DIGEST}`, 'app:4'])
    t.like(savedImages([c.service], keys, c.store.view().list('task'))[1], { reference: 'app:2', digest: DIGEST })
    const tasks = c.store.view().list('task')
    const { images, olderImages } = inLoadOrder(savedImages([c.service], keys, tasks), [c.service], tasks)
    t.deepEqual(
      [images, olderImages].map((list) => list.map(({ reference }) => reference)),
      [['app:2', 'app:4'], ['app:3']],
      'a rebuild first loads what tasks run',
    )
  },
)
