import { join } from 'node:path'
import test from 'ava'
import { CleanUp, Node, Service, StackRevision } from '#proto'
import { nullLogger, systemClock } from '../../src/common/index.js'
import { serviceImages } from '../../src/daemon/service-images.js'
import { imagesOfServices } from '../../src/manager/images/service-images.js'
import { Pruner } from '../../src/worker/executor/pruner.js'
import { temporaryDir } from '../worker/support.js'

const spec = (image: string) => ({ task: { container: { image } } }) as never
const kept = async (references: () => Promise<string[]>, isInSwarm = true): Promise<string[]> => {
  const ids = ['new', 'old', 'other', 'pulled']
  const images = {
    list: async () => ids.map((id) => ({ id, repoTags: [id] })),
    share: { find: async (id: string) => (ids.includes(id) ? { id, isPublished: id === 'pulled' } : null) },
  } as never
  return [...(await serviceImages({ logger: nullLogger, images, isInSwarm: () => isInSwarm, references }))]
}

test('clean-up keeps the images of current and previous specifications; without a manager, all unpublished ones', async (t) => {
  const services = [
    Service.create({ spec: spec('new'), previousSpec: spec('old') }),
    Service.create({ spec: spec('elsewhere') }),
    Service.create({ spec: spec('other'), pendingDelete: true }),
  ]
  const images = (revisions: StackRevision[]) => async () =>
    imagesOfServices({
      list: (kind: string) => (kind === 'service' ? services : kind === 'stackRevision' ? revisions : []),
    } as never)
  t.deepEqual(await kept(images([])), ['new', 'old'])
  const revisions = ['pulled', 'other', 'new'].map((image, i) =>
    StackRevision.create({ stack: 's', number: i + 1, services: [spec(image)] }),
  )
  t.deepEqual(await kept(images(revisions)), ['new', 'old', 'other'], "also those of a stack's previous revision")
  const afterFailure = revisions.with(1, { ...revisions[1]!, description: 'deploy (failed)' })
  t.deepEqual(await kept(images(afterFailure)), ['new', 'old', 'pulled'], 'or of the last one that worked')
  const noManager = () => Promise.reject(new Error('no manager'))
  t.deepEqual(await kept(noManager), ['new', 'old', 'other'])
  t.deepEqual(await kept(noManager, false), [])
})

test('a cluster prune is not repeated by the next daemon, even if it was interrupted', async (t) => {
  const cleanUpFile = join(await temporaryDir(t), 'prune.json')
  const until = { seconds: systemClock.now() / 1000 + 600, nanos: 0, clockOffsetMs: 0 }
  let runs = 0
  const daemon = (id: string, hangs = false): Promise<Pruner> =>
    new Promise((resolve) => {
      const cleanUp = async (): Promise<number> => {
        runs++
        if (hangs) await new Promise(() => resolve(cleaner))
        return 7
      }
      const cleaner: Pruner = new Pruner({ clock: systemClock, logger: nullLogger, cleanUp, cleanUpFile })
      cleaner.handleNodeUpdate(Node.create({ cleanUp: CleanUp.create({ id, until }) }), () => resolve(cleaner))
    })
  await daemon('1')
  t.like((await daemon('1')).cleaned, { id: '1', reclaimedBytes: 7, error: '' })
  await daemon('2', true)
  t.regex((await daemon('2')).cleaned!.error, /restarted/)
  t.is(runs, 2)
})
