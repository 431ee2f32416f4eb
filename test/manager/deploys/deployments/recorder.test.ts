import test from 'ava'
import { type ServiceSpec, StackCheckpoint } from '#proto'
import { nullLogger, STACK_LABEL } from '../../../../src/common/index.js'
import { RevisionRecorder } from '../../../../src/manager/deploys/deployments/recorder.js'
import { revisionsOf } from '../../../../src/manager/deploys/stacks/revisions.js'
import { startCluster } from '../../support/cluster.js'

const { CHECKPOINT_BEGIN, CHECKPOINT_END, CHECKPOINT_FLUSH } = StackCheckpoint

/** A stack of the services web and db, whose images are numbers. */
async function startStack() {
  const c = await startCluster(1)
  const newRecorder = (): RevisionRecorder =>
    new RevisionRecorder({ store: c.store, clock: c.clock, logger: nullLogger })
  let recorder = newRecorder()
  const create = (name: string): Promise<string> =>
    c.createService(name, { image: '1', spec: { annotations: { name, labels: { [STACK_LABEL]: 'shop' } } } })
  const ids = { web: await create('web'), db: await create('db') }
  const text = ({ annotations, task, mode }: ServiceSpec): string => {
    const { replicas } = mode!.replicated!
    return `${annotations!.name}:${task!.container!.image}${replicas === 1 ? '' : ` (${replicas} replicas)`}`
  }
  const checkpoint = (checkpoint: StackCheckpoint, description = ''): Promise<void> =>
    recorder.checkpoint({ stack: 'shop', checkpoint, description })
  /** Describes each stored revision with its services, as NAME:IMAGE, and the command that has made it. */
  const recorded = (): string[] =>
    revisionsOf(c.store.view(), 'shop').map(
      ({ number, services, description }) =>
        `revision ${number}: ${services.map(text).join(', ')}${description && `, by ${description}`}`,
    )
  return {
    ...{ c, ids, create, checkpoint, recorded },
    history: () => checkpoint(CHECKPOINT_FLUSH).then(recorded),
    setImage: (name: keyof typeof ids, image: string) =>
      c.updateService(ids[name], (spec) => {
        const container = { ...spec.task!.container!, image, pullOptions: { registryAuth: 'password' } }
        return { ...spec, task: { ...spec.task!, container } }
      }),
    scale: (replicas: number) =>
      c.updateService(ids.web, (spec) => ({ ...spec, mode: { ...spec.mode!, replicated: { replicas } } })),
    changeLeader: () => {
      recorder.stop()
      recorder = newRecorder()
    },
  }
}

test("another client's changes are one revision until the stack is quiet, or a service changes again", async (t) => {
  const s = await startStack()
  for (const image of ['2', '3']) for (const name of ['web', 'db'] as const) await s.setImage(name, image)
  await s.c.clock.advance(10_000)
  await s.setImage('web', '4')
  s.changeLeader()
  await s.c.clock.advance(10_000)
  t.deepEqual(s.recorded(), [
    'revision 1: db:1, web:1',
    'revision 2: db:2, web:2',
    'revision 3: db:3, web:3',
    'revision 4: db:3, web:4',
  ])
  t.notRegex(JSON.stringify(revisionsOf(s.c.store.view(), 'shop')), /password/)
})

test('scaling makes no revision, but the size before a change is recorded', async (t) => {
  const s = await startStack()
  await s.history()
  for (const replicas of [2, 3]) await s.scale(replicas)
  await s.c.clock.advance(20_000)
  t.deepEqual(await s.history(), ['revision 1: db:1, web:1'])
  await s.setImage('web', '2')
  await s.scale(4)
  t.deepEqual(await s.history(), [
    'revision 1: db:1, web:1',
    'revision 2: db:1, web:1 (3 replicas)',
    'revision 3: db:1, web:2 (4 replicas)',
  ])
})

test('a deploy is one revision however long it takes, and one that is interrupted is a revision too', async (t) => {
  const s = await startStack()
  await s.checkpoint(CHECKPOINT_BEGIN)
  await s.setImage('db', '2')
  await s.c.clock.advance(60_000)
  t.deepEqual(await s.history(), ['revision 1: db:1, web:1', 'revision 2: db:2, web:1, by deploy (unfinished)'])
  await s.setImage('web', '2')
  await s.checkpoint(CHECKPOINT_END, 'deploy')
  await s.checkpoint(CHECKPOINT_BEGIN)
  await s.checkpoint(CHECKPOINT_END, 'unchanged')
  await s.checkpoint(CHECKPOINT_BEGIN)
  await s.setImage('web', '3')
  await s.checkpoint(CHECKPOINT_BEGIN)
  await s.setImage('web', '2')
  await s.checkpoint(CHECKPOINT_END, 'rollback to 2')
  t.deepEqual((await s.history()).slice(1), [
    'revision 2: db:2, web:2, by deploy',
    'revision 3: db:2, web:3, by deploy (unfinished)',
    'revision 4: db:2, web:2, by rollback to 2',
  ])
})

test('ten revisions are kept, and a stack that is removed loses them', async (t) => {
  const s = await startStack()
  for (let i = 2; i <= 15; i++) await s.setImage('web', String(i))
  const history = await s.history()
  t.is(history.length, 10)
  t.is(history.at(-1), 'revision 15: db:1, web:15')
  for (const id of Object.values(s.ids)) await s.c.removeService(id)
  t.deepEqual(s.recorded(), [])
  await s.create('web')
  t.deepEqual(await s.history(), ['revision 1: web:1'])
})

test('a revision names the users who changed its services, also after a change of the leader', async (t) => {
  const s = await startStack()
  await s.history()
  const changeAs = (author: string, name: 'web' | 'db', image: string): Promise<void> =>
    s.c.store.update((tx) => {
      const service = tx.get('service', s.ids[name])!
      const task = service.spec!.task!
      const spec = { ...service.spec!, task: { ...task, container: { ...task.container!, image } } }
      tx.update('service', { ...service, spec, author })
    })
  await changeAs('ann', 'web', '2')
  await changeAs('ci', 'db', '2')
  await changeAs('bob', 'web', '3')
  await s.c.clock.advance(10_000)
  await changeAs('ann', 'db', '3')
  s.changeLeader()
  await s.c.clock.advance(10_000)
  await changeAs('', 'db', '4')
  await s.history()
  const authors = revisionsOf(s.c.store.view(), 'shop').map((r) => r.authors.join())
  t.deepEqual(authors, ['', 'ann,ci', 'bob', 'ann', ''])
})
