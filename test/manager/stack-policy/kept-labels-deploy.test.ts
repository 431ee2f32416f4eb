// Whole deploys by a deployer without the grants for the domain and backup labels that an admin has set.
import test, { type ExecutionContext } from 'ava'
import { AccessState, Caller, ContainerSpec, Mount, MountType, User, UserRole } from '#proto'
import { STACK_LABEL } from '../../../src/common/index.js'
import { type FileService, type StackFile, TestStack } from '../deploys/deployments/stack.js'
import { RUNS } from '../support/cluster.js'

const RIGHTS = { role: UserRole.DEPLOYER, stacks: ['s'] }
const CI = Caller.create({ user: 'ci', ...RIGHTS })
const WEB: FileService = { image: 'web', labels: { 'shoal.domain': 'shop.internal' } }

function database(image = 'database', readonly = false): FileService {
  const volumeLabels = { [STACK_LABEL]: 's', 'shoal.backup': '@daily' }
  const mounts = [Mount.create({ type: MountType.VOLUME, source: 's_data', target: '/data', readonly, volumeLabels })]
  return { image, task: { container: ContainerSpec.create({ image, mounts }) } }
}

/** A stack that an admin has deployed. Its tasks are slow to stop. */
async function setUp(t: ExecutionContext, file: StackFile): Promise<TestStack> {
  const s = await TestStack.create()
  t.teardown(() => s.stop())
  const access = AccessState.create({ isEnabled: true, users: [User.create({ name: 'ci', ...RIGHTS })] })
  await s.store.update((tx) => tx.update('cluster', { ...tx.cluster()!, access }))
  for (const image of ['web', 'database']) s.behaviours.set(image, { ...RUNS, stopMs: 5000 })
  t.is(await s.deploy(file), 'succeeded')
  return s
}

test('it renames a service whose volume has backups, or adds one while it updates the first', async (t) => {
  const s = await setUp(t, { db: database() })
  t.is(await s.deploy({ renamed: database() }, {}, CI), 'succeeded')
  const reader = database('reader', true)
  t.is(await s.deploy({ reader, renamed: database('database:2') }, {}, CI), 'succeeded')
})

test('the rollback of its deploy brings back removed services with a domain or backups', async (t) => {
  const s = await setUp(t, { db: database(), web: WEB })
  t.is(await s.deploy({ other: { image: 'bad:1' } }, { rollbackOnFailure: true }, CI), 'rolled_back')
  t.deepEqual(s.images(), { db: 'database', web: 'web' })
})

test('a new name or mode of a service with a domain is refused before anything changes', async (t) => {
  const s = await setUp(t, { web: WEB })
  const { id } = s.named('web')!
  const files: StackFile[] = [{ renamed: WEB }, { web: { ...WEB, mode: { global: {} } } }]
  for (const file of files) await t.throwsAsync(s.begin(file, {}, CI), { message: /allow s --domain shop.internal$/ })
  t.is(s.named('web')!.id, id)
})

test('its failed update of a service with a domain is rolled back', async (t) => {
  const s = await setUp(t, { web: WEB })
  t.is(await s.deploy({ web: { ...WEB, image: 'bad:1' } }, { rollbackOnFailure: true }, CI), 'rolled_back')
  t.deepEqual(s.images(), { web: 'web' })
})

test('it removes a service with a domain, and cannot create that again', async (t) => {
  const s = await setUp(t, { web: WEB })
  t.is(await s.deploy({ other: { image: 'other' } }, {}, CI), 'succeeded')
  await t.throwsAsync(s.begin({ web: WEB }, {}, CI), { message: /allow s --domain shop.internal$/ })
})
