// Stacks whose specifications do not fit into one Raft entry.
import { Readable } from 'node:stream'
import test from 'ava'
import type { ServiceSpec } from '#proto'
import { historyWarnings } from '../../../../src/manager/deploys/stacks/revision-specs.js'
import { revisionsOf } from '../../../../src/manager/deploys/stacks/revisions.js'
import { retainedSpecs } from '../../../../src/manager/objects/index.js'
import { decodeState } from '../../../../src/manager/store/snapshot.js'
import { type FileService, type StackFile, TestStack } from './stack.js'

const COUNT = 30
const labels = { text: 'x'.repeat(100_000) }
const service = (image: string): FileService => ({ image, labels, replicas: 0 })
const file = (image: string, count = COUNT): StackFile => ({
  ...Object.fromEntries(Array.from({ length: count }, (_, i) => [`w${i}`, service(image)])),
  w0: { ...service(image), replicas: 1 },
})
const imagesOf = (specs: readonly ServiceSpec[]): string =>
  [...new Set(specs.map((spec) => spec.task!.container!.image))].sort().join()
const recorded = (s: TestStack): string[] => s.revisions().map((r) => imagesOf(r.services))

test('revisions share specifications, outlast a snapshot, and are removed with the stack', async (t) => {
  const s = await TestStack.create()
  const storedCount = (): number => s.store.view().list('revisionSpec').length
  await s.deploy(file('v1'))
  await s.deploy({ ...file('v1'), w1: service('v2') })
  t.is(await s.deploy(file('bad'), { rollbackOnFailure: true }), 'rolled_back')
  t.deepEqual([recorded(s), storedCount(), s.warnings], [['v1', 'v1,v2'], COUNT + 1, []])

  const { state } = await decodeState(1, Readable.from(s.store.snapshot()))
  t.deepEqual(
    revisionsOf(state, 's').map((r) => imagesOf(r.services)),
    recorded(s),
  )

  for (const image of ['v3', 'v4']) await s.deploy(file(image))
  t.is(imagesOf(retainedSpecs(s.store.view(), { allRevisions: true })), 'v1,v2,v3,v4')
  for (const name of Object.keys(file(''))) await s.client.remove(s.named(name)!.id)
  await s.clock.advance(20_000)
  t.deepEqual([recorded(s), storedCount()], [[], 0])
})

test('another client supersedes a large deployment, and both get a revision', async (t) => {
  const s = await TestStack.create()
  await s.deploy(file('v1'))
  const id = await s.begin(file('v2'))
  await s.clock.advance(500)
  await s.changeLeader()
  for (const name of Object.keys(file(''))) await s.change(name, service('v3'))
  await s.clock.advance(20_000)
  t.deepEqual([s.state(id), recorded(s)], ['superseded', ['v1', 'v2', 'v3']])
})

test('the largest stacks keep fewer revisions, and a deploy says so', async (t) => {
  const s = await TestStack.create()
  for (let i = 1; i <= 9; i++) await s.deploy(file(`v${i}`, 1))
  await s.deploy(file('v10', 130))
  t.regex(s.warnings.join(), /only 9 of its revisions are kept/)
  t.deepEqual([recorded(s).length, recorded(s)[0], recorded(s).at(-1)], [9, 'v2', 'v10'])
  const tooMany = Array<ServiceSpec>(430).fill(s.named('w1')!.spec!)
  t.regex(historyWarnings('s', tooMany).join(), /loses its history.*at most 40MiB/)
})
