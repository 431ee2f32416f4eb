// Project files count wherever the managers list the images that services need.
import test from 'ava'
import { ImageAnswer, Mount, MountType, Node, NodeAnswer, Service, StackRevision, Task } from '#proto'
import { isImageReference } from '../../../src/common/image-reference.js'
import type { Logger } from '../../../src/common/log.js'
import { projectFilesRepository } from '../../../src/common/rules/project-files.js'
import { stackOfImage } from '../../../src/common/rules/stack-image.js'
import { keepManagerImages, type ManagerImageModules } from '../../../src/daemon/manager-images.js'
import { savedImages } from '../../../src/manager/backups/service-images.js'
import type { Failure } from '../../../src/manager/forecast/failure.js'
import { imageReasons } from '../../../src/manager/forecast/image-reasons.js'
import { imagesOfServices } from '../../../src/manager/images/service-images.js'
import type { ReadView } from '../../../src/manager/store/index.js'
import { spec } from '../control/lab.js'
import { FakeClock } from '../support/fake-clock.js'

const pinned = (name: string, n: number): string => `${name}:${n}@sha256:${String(n).repeat(64)}`
const files = (n: number): string => pinned(projectFilesRepository('shop', 'conf'), n)
const specOf = (n: number) =>
  spec(
    {},
    {
      image: pinned('registry.test/app', n),
      pullOptions: { registryAuth: 'login' },
      mounts: [Mount.create({ type: MountType.IMAGE, source: files(n), target: '/conf' })],
    },
  )

const service = Service.create({ spec: specOf(4) })
const revisions = [1, 2, 3, 4].map((n) => StackRevision.create({ stack: 'shop', services: [specOf(n)] }))
const tables: Record<string, unknown[]> = { service: [service], stackRevision: revisions }
const view = { list: (kind: string) => tables[kind] ?? [] } as unknown as ReadView

test('the files of every revision are kept and backed up, without the login of another registry', (t) => {
  const saved = savedImages([service], [], [], revisions)
  for (const n of [1, 2, 3, 4]) {
    t.true(imagesOfServices(view).includes(files(n)))
    t.like(
      saved.find(({ reference }) => reference === files(n)),
      { registryAuth: '' },
    )
  }
})

test('the forecast names files that only the lost node has', (t) => {
  const on = (...ids: string[]) => ids.map((nodeId) => NodeAnswer.create({ nodeId, answer: ImageAnswer.create() }))
  const failure = { view, lost: new Map([['m1', Node.create({ id: 'm1' })]]) } as unknown as Failure
  const reasons = (...ids: string[]) =>
    imageReasons(
      failure,
      new Map([
        [pinned('registry.test/app', 4), on('m2')],
        [files(4), on(...ids)],
      ]),
      Task.create({ spec: service.spec!.task }),
    )
  t.regex(JSON.stringify(reasons('m1')), /project files stack.shoal\/shop\/project-files\/conf is only on m1/)
  t.deepEqual(reasons('m1', 'm2'), [])
})

test('a node fetches all files once it is a manager, and retries a lost version less and less often', async (t) => {
  const clock = new FakeClock()
  const fetched: string[] = []
  let controlAvailable = false
  const fetchImage = async (reference: string): Promise<void> => {
    fetched.push(reference)
    if (reference === files(1)) throw new Error('no node has it')
  }
  const cluster = {
    state: () => ({ controlAvailable }),
    view: () => view,
    fetchImage,
  } as unknown as ManagerImageModules['cluster']
  const stop = keepManagerImages({ clock, cluster, logger: { warn: () => {} } as unknown as Logger })
  await clock.advance(60_000)
  t.is(fetched.length, 0)
  controlAvailable = true
  await clock.advance(300_000)
  t.deepEqual([...new Set(fetched)].sort(), [1, 2, 3, 4].map(files))
  t.is(fetched.filter((reference) => reference === files(1)).length, 5)
  controlAvailable = false
  await clock.advance(15_000)
  fetched.length = 0
  await clock.advance(600_000)
  t.is(fetched.length, 0)
  stop()
})

test("any project's name gives a valid image name", (t) => {
  for (const stack of ['shop', 'my_-app', 'app_', 'a___b']) {
    t.true(isImageReference(projectFilesRepository(stack, 'conf')))
    t.is(stackOfImage(projectFilesRepository(stack, 'conf')), stack)
  }
})

test('a mount that an earlier version has stored has no image subpath', (t) => {
  t.like(Mount.decode(Buffer.from('0801120264621a032f6462', 'hex')), {
    type: MountType.VOLUME,
    target: '/db',
    imageSubpath: '',
  })
})
