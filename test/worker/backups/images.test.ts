// Backups of images and verifications, with the restic on the PATH, and real image stores.
import { mkdirSync, readdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import {
  BackupImage,
  BackupImagesOperation,
  BackupRepository,
  BackupSnapshot,
  StageVolumeOperation,
  VerifyOperation,
} from '#proto'
import { systemClock } from '../../../src/common/index.js'
import { imageKey } from '../../../src/common/rules/backup-images.js'
import { backUpImages, restoreImages } from '../../../src/worker/backups/backup-images.js'
import { DUMP_FILE, type OperationContext } from '../../../src/worker/backups/backup-volume.js'
import { ImageArchives } from '../../../src/worker/backups/image-archives.js'
import type { Repository } from '../../../src/worker/backups/repository.js'
import { stageVolume } from '../../../src/worker/backups/restore-volume.js'
import { ScratchSpace } from '../../../src/worker/backups/scratch-space.js'
import { type VerifyContext, verifyState, verifyVolume } from '../../../src/worker/backups/verify-backup.js'
import { asPeer, type Host, importTar, newHost, noise, tarOf, temporaryDirectory } from '../../runtime/image-kit.js'
import { DAMAGE, repositoryFileList } from '../../support/repository-damage.js'
import { requireProgram } from '../../support/skip.js'
import { fastRepository } from './fast-repository.js'

const { signal } = new AbortController()
const onProgress = (): void => {}

test.before(() => void requireProgram('restic'))

function setUp(t: ExecutionContext) {
  t.timeout(300_000)
  const dir = temporaryDirectory(t)
  const location = (name: string): BackupRepository =>
    BackupRepository.create({ url: join(dir, name), password: 'password', host: 'shoal' })
  const open = (other: BackupRepository, cacheDir = join(dir, 'cache')): Repository =>
    fastRepository({ clock: systemClock, cacheDir, processDir: join(dir, 'pids'), env: process.env }, other, signal)
  const scratch = new ScratchSpace(join(dir, 'scratch'))
  const verification = { open, scratch, signal, onProgress } as unknown as VerifyContext
  return { dir, location, open, verification }
}

/** `peer`: the node that has the other images. `published`: the references that a registry confirms. */
function archivesOf({ images }: Host, peer: Host, published: readonly string[] = []): ImageArchives {
  const archives = new ImageArchives({
    clock: systemClock,
    images,
    containers: { userOfImage: () => null },
    distribution: {
      fetch: async (reference) => void (await images.pullFrom(asPeer(peer), reference, {})),
      credentials: async () => undefined,
    },
  })
  archives.isInRegistry = async ({ reference }) => published.includes(reference)
  return archives
}

/** Changes a byte in the largest or smallest file of a repository's data. */
function damage(url: string, which: 'largest' | 'smallest'): void {
  DAMAGE.corrupt(repositoryFileList(join(url, 'data')).at(which === 'largest' ? 0 : -1)!)
}

test('images that no registry has are saved once, kept while a state names them, and restored', async (t) => {
  const { location, open, verification } = setUp(t)
  const [leader, worker] = [await newHost(t), await newHost(t)]
  const make = async (name: string, fields: Partial<BackupImage>, isPinned = true): Promise<BackupImage> => {
    const { digest } = (await importTar(worker, tarOf([{ name: 'f', data: `${name}${fields.services}` }]), name))
      .manifest!
    return BackupImage.create({ reference: isPinned ? `${name}@${digest}` : name, digest, isOnNode: true, ...fields })
  }
  const previous = await make('local.invalid/app:1', {})
  const current = await make('local.invalid/app:1', { services: ['web'] })
  const pulled = await make('local.invalid/db:1', { services: ['db'], isPublished: true }, false)
  const unknown = BackupImage.create({ reference: 'local.invalid/typo:1', services: ['typo'] })
  const down = BackupImage.create({ reference: 'local.invalid/job:1', services: ['job'], downHostname: 'w2' })
  const repository = open(location('images'))
  const states = open(location('swarm'))
  const archives = archivesOf(leader, worker, [pulled.reference])
  const backUp = (images: BackupImage[], includesAll = false) =>
    backUpImages(
      { repository, archives, signal, onProgress },
      BackupImagesOperation.create({ images, includesAll }),
      states,
    )

  t.like(await backUp([previous, down, current, pulled, unknown]), {
    imageCount: 2,
    imageErrors: ['local.invalid/job:1: it is only on w2, which is down'],
    dataWarnings: ['image local.invalid/typo:1 is not backed up: no node has it, and no registry confirms it'],
  })
  t.deepEqual(await leader.images.list(), [], 'the leader keeps no image that it has fetched for the backup')
  t.like(await backUp([previous, current]), { imageCount: 2, addedBytes: 0 })

  await states.init()
  const saved = await states.save({ name: 'state', content: [Buffer.from('state')] }, onProgress)
  const state = await states.commit(saved, { mode: 'swarm', images: [previous, current].map(imageKey) })
  t.like(await backUp([pulled], true), { imageCount: 1, warning: '' })

  const fresh = await newHost(t)
  const reports: string[] = []
  const restore = (from: Repository, images: BackupImage[]): Promise<void> =>
    restoreImages({ repository: from, archives: archivesOf(fresh, fresh), signal }, images, ({ image, state }) => {
      if (state !== 'loading') reports.push(`${image.services} ${state}`)
    })
  await restore(open(location('of-an-older-version')), [previous, current])
  await restore(repository, [current, { ...pulled, digest: '' }, unknown, previous])
  t.deepEqual(reports, ['web missing', 'web restored', 'db restored', 'typo missing', ' restored'])
  for (const name of [previous.reference, current.reference, 'local.invalid/app:1', 'local.invalid/db:1'])
    t.is((await fresh.images.get(name)).id, (await worker.images.get(name)).id)
  t.like(await fresh.images.share.find('local.invalid/db:1'), { isPublished: true })
  t.like(await fresh.images.share.find('local.invalid/app:1'), { isPublished: false })

  await backUp([current])
  t.deepEqual(
    (await repository.list())!.flatMap((s) => s.images),
    state.images,
  )
  const verify = (imageCount: number) =>
    verifyState(
      verification,
      location('swarm'),
      VerifyOperation.create({ snapshot: state, images: location('images'), imageCount }),
      'state',
    )
  t.like(await verify(2), { imageCount: 2 })
  await t.throwsAsync(verify(3), { code: 'imagesMissing' })
  damage(location('images').url, 'largest')
  await t.throwsAsync(verify(2), { message: /^cannot read image local.invalid\/app:1@/ })
})

test('a verification finds damage that the cache hides, checks the space, and leaves no files', async (t) => {
  const { dir, location, open, verification } = setUp(t)
  mkdirSync(join(dir, '_data'))
  writeFileSync(join(dir, '_data', 'rows'), noise(100_000))
  const repository = open(location('db'))
  await repository.init()
  const saved = await repository.save({ parentDir: dir, name: '_data', parent: null, mayMissFiles: false }, onProgress)
  const snapshot = BackupSnapshot.create({ ...saved, mode: 'pause' })
  const verify = (sizeBytes = saved.sizeBytes) =>
    verifyVolume(verification, location('db'), VerifyOperation.create({ snapshot: { ...snapshot, sizeBytes } }))

  t.like(await verify(), { snapshots: [snapshot] })
  await t.throwsAsync(verify(2 ** 52), { code: 'notEnoughSpace' })
  for (const which of ['largest', 'smallest'] as const) {
    damage(location('db').url, which)
    await t.throwsAsync(verify(), { code: 'repositoryDamaged' }, which)
    // The same change again repairs the file.
    damage(location('db').url, which)
  }
  t.deepEqual(readdirSync(join(dir, 'scratch')), [])
})

test("a command's damaged output fails the restore before an empty copy is made for it", async (t) => {
  const { location, open } = setUp(t)
  const repository = open(location('db'))
  await repository.init()
  const saved = await repository.save({ name: DUMP_FILE, content: [noise(100_000)] }, onProgress)
  const operation = StageVolumeOperation.create({ volume: 'db', dump: BackupSnapshot.create(saved) })
  const engine = { containers: { list: () => [] } }
  const ctx = { engine, repository, signal, onProgress } as unknown as OperationContext
  const volumes = { stage: () => Promise.reject(new Error('staging')) }

  await t.throwsAsync(stageVolume(ctx, volumes, 'copy', operation), { message: 'staging' })
  damage(location('db').url, 'largest')
  await t.throwsAsync(stageVolume(ctx, volumes, 'copy', operation), { code: 'repositoryDamaged' })
})
