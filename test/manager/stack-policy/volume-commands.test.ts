// Which commands on volumes a deployer may run (docs/reference/deployers.md, "Volumes and backups").
import test, { type ExecutionContext } from 'ava'
import { QueuedMove, Volume, VolumeCopy, VolumeMove, VolumeSpec } from '#proto'
import { STACK_LABEL } from '../../../src/common/index.js'
import {
  authorizeBackup,
  authorizeMoveCancellation,
  authorizePointRestore,
} from '../../../src/manager/stack-policy/index.js'
import { TestCluster } from '../support/cluster.js'
import { allow, deployerOf, put, specOf } from './teams.js'

const CALLER = deployerOf('shop')

/** Nodes n1 and n2, without the leader's loops. n1 is the home of shop_db, and has the unused shop_old. */
async function setUp(t: ExecutionContext): Promise<TestCluster> {
  const c = new TestCluster()
  t.teardown(() => c.stop())
  await c.init(0)
  const volumes = ['shop_db', 'shop_old'].map((name) => VolumeCopy.create({ name, stack: 'shop' }))
  await c.addNode('n1', { volumes })
  await c.addNode('n2')
  const spec = VolumeSpec.create({ annotations: { name: 'shop_db', labels: { [STACK_LABEL]: 'shop' } } })
  await c.store.update((tx) => tx.create('volume', Volume.create({ id: 'db', spec, home: 'n1' })))
  return c
}

function mountInOtherStack(c: TestCluster): Promise<unknown> {
  const Mounts = [{ Type: 'volume', Source: 'shop_db', Target: '/d' }]
  return put(c, specOf('blog_export', { replicas: 0, container: { Mounts } }), null)
}

test('it cancels only a move that it could have begun', async (t) => {
  const c = await setUp(t)
  const cancel = (name = 'shop_db') => authorizeMoveCancellation(c.store.view(), CALLER, name)
  const setMove = (fields: Partial<Volume>) =>
    c.store.update((tx) => tx.update('volume', { ...tx.get('volume', 'db')!, move: null, queuedMove: null, ...fields }))
  const movesTo = (target: string): Partial<Volume>[] => [
    { move: VolumeMove.create({ target }) },
    { queuedMove: QueuedMove.create({ target }) },
  ]
  for (const move of movesTo('n2')) {
    await setMove(move)
    t.throws(cancel, { code: 'adminRequired' })
  }
  for (const move of movesTo('n1')) {
    await setMove(move)
    t.notThrows(cancel)
  }
  t.throws(() => cancel('blog_db'), { code: 'otherStack' })
  await setMove({})
  await mountInOtherStack(c)
  await setMove(movesTo('n1')[0]!)
  t.throws(cancel, { message: /another stack mounts/ })
})

test('a backup and a verification need the grant, and a volume that is mounted or has a home', async (t) => {
  const c = await setUp(t)
  const verbs = ['back up', 'verify the backups of'] as const
  const run = (verb: (typeof verbs)[number], volume: string) => () =>
    authorizeBackup(c.store.view(), CALLER, { verb, volume, target: '', destination: '' })
  for (const verb of verbs) t.throws(run(verb, 'shop_db'), { message: /--backup-target default$/ })
  await allow(c, 'shop', 'backup-target', 'default')
  for (const verb of verbs) {
    t.notThrows(run(verb, 'shop_db'))
    t.throws(run(verb, 'shop_old'), { message: /no service mounts volume shop_old/ })
  }
})

test("a restore from a point needs no grant, but only the user's own volumes and services", async (t) => {
  const c = await setUp(t)
  const restore = (volume: string, destination: string) => () =>
    authorizePointRestore(c.store.view(), CALLER, { volume, destination })
  t.notThrows(restore('shop_db', ''))
  t.notThrows(restore('shop_db', 'shop_old'))
  t.throws(restore('blog_db', 'shop_db'), { code: 'otherStack' })
  t.throws(restore('shop_db', 'blog_db'), { code: 'otherStack' })
  await mountInOtherStack(c)
  t.throws(restore('shop_db', ''), { message: /another stack mounts/ })
})
