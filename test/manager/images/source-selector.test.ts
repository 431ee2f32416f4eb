import test from 'ava'
import {
  type FindImageResponse,
  ImageAnswer,
  type ImageQuery,
  Node,
  NodeAnswer,
  NodeRole,
  NodeSpec,
  NodeStatus,
  Task,
  TaskState,
} from '#proto'
import { systemClock } from '../../../src/common/index.js'
import { ImageSourceSelector } from '../../../src/manager/images/source-selector.js'
import type { Store } from '../../../src/manager/store/index.js'

const OLD = `sha256:${'0'.repeat(64)}`
const NEW = `sha256:${'1'.repeat(64)}`
const task = (image: string, desiredState: TaskState = TaskState.TASK_RUNNING): Task =>
  Task.create({ desiredState, spec: { ...Task.create().spec!, container: { image } as never } as never })

/** A store that has only nodes, and stores no tags. */
function storeOf<V extends { get(kind: string, id: string): unknown }>(nodes: V): Store {
  const get = (kind: string, id: string): unknown => (kind === 'node' ? nodes.get(kind, id) : null)
  return { view: () => ({ ...nodes, get }), update: async () => {} } as unknown as Store
}

/** Nodes "m" (a manager) and workers; each answers with what it has, and notes whom it is to serve. */
function cluster(tasks: Readonly<Record<string, readonly Task[]>>, trusted: readonly string[] = []) {
  const has = new Map<string, Partial<ImageAnswer>>()
  const served: string[] = []
  const nodes = ['m', 'a', 'b', 'c'].map((id) =>
    Node.create({
      id,
      role: id === 'm' ? NodeRole.MANAGER : NodeRole.WORKER,
      spec: NodeSpec.create({
        annotations: { name: '', labels: trusted.includes(id) ? { 'shoal.images': 'trusted' } : {} },
      }),
      status: NodeStatus.create({ address: `10.0.0.${id.charCodeAt(0)}` }),
    }),
  )
  const view = {
    get: (_kind: string, id: string) => nodes.find((n) => n.id === id) ?? null,
    list: () => nodes,
    tasksOfNode: (id: string) => tasks[id] ?? [],
  }
  const ask = async (ids: readonly string[] | null, query: ImageQuery): Promise<NodeAnswer[]> =>
    (ids ?? nodes.map((n) => n.id)).flatMap((nodeId) => {
      const answer = has.get(nodeId)
      if (!answer || (query.digest !== '' && answer.digest !== query.digest)) return []
      for (const asker of query.callerIds) served.push(`${nodeId} serves ${asker}`)
      return [NodeAnswer.create({ nodeId, answer: ImageAnswer.create({ isWhole: true, port: 7946, ...answer }) })]
    })
  const directory = new ImageSourceSelector({
    store: storeOf(view),
    clock: systemClock,
    ask,
  })
  const find = (nodeId: string, reference: string, avoid: string[] = []): Promise<FindImageResponse> =>
    directory.find({ nodeId, reference, avoid, digest: '' })
  return { has, served, directory, find }
}

test('a worker may locate images that its tasks need, and of those that it was permitted', async (t) => {
  const { has, served, directory, find } = cluster({
    a: [task(`app@${NEW}`)],
    b: [task(`app@${NEW}`, TaskState.TASK_SHUTDOWN)],
  })
  has.set('c', { digest: NEW })
  const { sources } = await find('a', `app@${NEW}`)
  t.deepEqual(
    sources.map((s) => [s.nodeId, s.address]),
    [['c', '10.0.0.99:7946']],
  )
  t.deepEqual(served, ['c serves a'])
  await t.throwsAsync(find('a', 'app'), { code: 'notManager' }, 'as the task names it, and not otherwise')
  await t.throwsAsync(find('b', `app@${NEW}`), { code: 'notManager' }, 'its task has been told to go')
  directory.permit({ reference: `app@${NEW}`, nodeIds: ['b'] })
  t.is((await find('b', `app@${NEW}`)).digest, NEW)
  t.is((await find('m', `app@${NEW}`)).digest, NEW, 'managers may have any')
})

test('under a name what was built last counts, before what a registry has', async (t) => {
  const { has, find } = cluster({}, ['a', 'b'])
  has.set('a', { digest: OLD, isPublished: true, createdMs: 9 })
  t.like(await find('m', 'app'), { digest: OLD, isPublished: true })
  has.set('b', { digest: NEW, createdMs: 1 })
  t.like(await find('m', 'app'), { digest: NEW, isPublished: false })
  // Nobody has all of it: who is getting it gets it from a registry.
  has.set('c', { digest: OLD, isWhole: false })
  has.delete('a')
  t.like(await find('m', `other@${OLD}`), { digest: OLD, isPublished: true })
})

test("a worker's image takes the place of neither a manager's nor a registry's", async (t) => {
  const { has, directory, find } = cluster({ a: [task('app')] })
  const resolve = async (reference: string): Promise<unknown[]> => {
    const found = await find('m', reference)
    const queried = await directory.query({ nodeId: 'm', reference, avoid: [], digest: '' })
    t.deepEqual([queried.digest, queried.isPublished], [found.digest, found.isPublished])
    const isPulled = [...has.values()].some((answer) => answer.digest === found.digest && answer.isPublished)
    t.is(queried.isFromRegistry, isPulled)
    return [found.digest, found.isPublished]
  }
  has.set('b', { digest: NEW, createdMs: 9e15 })
  for (const name of ['app', 'registry.test/app'])
    t.deepEqual(await resolve(name), [NEW, true], 'only if the registry fails')
  const strict = cluster({}, ['m'])
  strict.has.set('b', { digest: NEW })
  t.is((await strict.find('m', 'app')).digest, '', 'and never once a node has the label')
  has.set('c', { digest: OLD, isPublished: true })
  t.deepEqual(await resolve('app'), ['', false], 'another worker has pulled the name')
  for (const isPublished of [true, false]) {
    has.set('m', { digest: OLD, isPublished })
    t.like(await find('a', 'app'), { digest: OLD, isPublished })
  }
  const other = await directory.find({ nodeId: 'a', reference: 'app', avoid: [], digest: NEW })
  t.is(other.digest, OLD, "a task's tag gives no access to other images")
})

test('nodes that do not have it any more, or are to be avoided, are replaced by others', async (t) => {
  const { has, find } = cluster({ a: [task(`app@${NEW}`)] })
  for (const id of ['b', 'c']) has.set(id, { digest: NEW })
  t.is((await find('a', `app@${NEW}`)).sources.length, 2)
  has.delete('b')
  t.deepEqual(
    (await find('a', `app@${NEW}`)).sources.map((s) => s.nodeId),
    ['c'],
  )
  t.is((await find('a', `app@${NEW}`, ['c'])).digest, '')
})

test("a silent node delays the resolution of a registry's tag by a second, and may still have a newer build", async (t) => {
  const resolve = async (known: Partial<ImageAnswer>, unresponsive: boolean) => {
    const nodes = [
      Node.create({ id: 'm', role: NodeRole.MANAGER }),
      Node.create({ id: 'w', role: NodeRole.MANAGER, status: NodeStatus.create({ unresponsive }) }),
    ]
    const view = { get: () => nodes[0], list: () => nodes }
    let waitedMs = 0
    // The worker answers after 5 s.
    const ask = async (ids: readonly string[] | null, _: ImageQuery, waitMs: number): Promise<NodeAnswer[]> => {
      if (ids!.includes('w')) waitedMs += Math.min(waitMs, 5000)
      const late = waitMs >= 5000 ? ImageAnswer.create({ digest: NEW, createdMs: 2 }) : null
      return ids!.map((nodeId) => ({ nodeId, answer: nodeId === 'm' ? ImageAnswer.create(known) : late }))
    }
    const selector = new ImageSourceSelector({
      store: storeOf(view),
      clock: systemClock,
      ask,
    })
    const { digest } = await selector.query({ nodeId: 'm', reference: 'app', avoid: [], digest: '' })
    return { digest, waitedMs }
  }
  t.deepEqual(await resolve({ digest: OLD, isPublished: true }, false), { digest: OLD, waitedMs: 1000 })
  t.deepEqual(await resolve({ digest: OLD, isPublished: true }, true), { digest: OLD, waitedMs: 0 })
  for (const unresponsive of [false, true])
    for (const known of [{}, { digest: OLD, createdMs: 1 }]) t.like(await resolve(known, unresponsive), { digest: NEW })
})

test("a node's copy of a tag gives way to a rebuilt, retagged or pushed image, and not to an older one", async (t) => {
  const resolved = async (nodeId: string, answer: Partial<ImageAnswer>, asker = 'a') => {
    const { has, directory } = cluster({ a: [task('app')] })
    has.set(asker, { digest: OLD, createdMs: 5, isCopy: true }).set(nodeId, { digest: NEW, ...answer })
    return (await directory.check({ nodeId: asker, reference: 'app', avoid: [], digest: '' })).digest
  }
  for (const answer of [{ createdMs: 6 }, { createdMs: 1, taggedMs: 6 }, { createdMs: 6, isPublished: true }])
    t.is(await resolved('m', answer), NEW)
  t.is(await resolved('m', { createdMs: 1, taggedMs: 1 }), OLD)
  t.is(await resolved('b', { createdMs: 6 }), NEW)
  t.is(await resolved('b', { createdMs: 6 }, 'm'), OLD, "a worker does not replace a manager's image")
})

test('a query names a manager that has not answered, with the time of the build that the others have', async (t) => {
  const nodes = ['m1', 'm2'].map((id) => Node.create({ id, role: NodeRole.MANAGER }))
  const query = (answering: readonly string[], known: Partial<ImageAnswer> = {}) =>
    new ImageSourceSelector({
      store: storeOf({ get: () => nodes[0], list: () => nodes }),
      clock: systemClock,
      ask: async () =>
        answering.map((nodeId) => ({
          nodeId,
          answer: ImageAnswer.create({ digest: OLD, createdMs: 1, taggedMs: 7, ...known }),
        })),
    }).query({ nodeId: 'm1', reference: 'app', avoid: [], digest: '' })
  t.like(await query(['m1']), { digest: OLD, silentHostname: 'm2', namedMs: 7 })
  t.like(await query(['m1', 'm2']), { silentHostname: '' })
  t.like(await query(['m1'], { isPublished: true }), { silentHostname: '' })
})

test('a build from the cache takes its tag back from a newer image on another node', async (t) => {
  const { has, directory } = cluster({ a: [task('app')] })
  has.set('m', { digest: OLD, createdMs: 1, taggedMs: 9 }).set('a', { digest: NEW, createdMs: 6, taggedMs: 6 })
  // The asking node's image counts like a manager's.
  const query = () => directory.query({ nodeId: 'a', reference: 'app', avoid: [], digest: '' })
  t.like(await query(), { digest: OLD, workerBuildDigest: '' })
  has.set('a', { digest: NEW, createdMs: 6, taggedMs: 10 })
  t.like(await query(), { digest: NEW })
})

test("a query names an untrusted worker's build if that is the newest", async (t) => {
  const { has, directory } = cluster({})
  const query = () => directory.query({ nodeId: 'm', reference: 'app', avoid: [], digest: '' })
  has.set('m', { digest: OLD, createdMs: 5 }).set('a', { digest: NEW, createdMs: 6 })
  t.like(await query(), { digest: OLD, workerBuildHostname: 'a', workerBuildDigest: NEW })
  has.set('a', { digest: NEW, createdMs: 4 })
  t.like(await query(), { workerBuildDigest: '' })
})
