import {
  DeployedService,
  DeploymentOptions,
  MaintenanceKind,
  type Mount,
  MovePhase,
  NodeAvailability,
  OperationState,
  QuotaLimits,
  StartMaintenanceRequest,
  StepDependency,
  UpdateConfig,
  UpdateOrder,
  UpdateQuotaRequest,
} from '#proto'
import { STACK_LABEL } from '../../../src/common/index.js'
import { volumeObject } from '../../../src/manager/volume-model/lookup.js'
import {
  create,
  deployer,
  deployStack,
  type ServiceOptions,
  serviceSpec,
  untilAvailable,
  updateNode,
  updateService,
} from '../../simulation/cluster/commands.js'
import { Snapshots } from '../../simulation/cluster/model/snapshots.js'
import { appendWrite, writesIn } from '../../simulation/cluster/model/writes.js'
import {
  ALONE,
  GIB,
  GROUP,
  type Labels,
  mount,
  NONE,
  on,
  PLAIN,
  refuses,
  retiredOn,
  SIZED,
  STANDBY,
  scripted,
  spec,
  startOn,
} from './shop.js'

scripted('a deploy that is refused names the cause and changes nothing', async (t, shop) => {
  for (const host of shop.sim.hosts) host.disk.setFreeBytes(10 * GIB)
  await shop.start('db', SIZED, on('w1'))
  await shop.put('taken', ALONE, { volumes: ['shop_taken.group'] })
  await shop.sim.clock.sleep(60_000)
  const refused = (message: RegExp, labels: Labels, options?: ServiceOptions) =>
    refuses(t, shop, message, () => shop.put('files', labels, options))
  const mounts = (...all: Mount[]) => ({ container: { mounts: all } })
  const noHome = /shoal.group needs a volume that can have a home/
  await refused(/one shoal.size .* "2G" on volume shop_files .* "1G" on volume shop_db/, {
    ...PLAIN,
    'shoal.size': '2G',
  })
  await refused(/one shoal.standby .* "10s" on volume shop_files .* not set on volume shop_db/, STANDBY)
  await refused(/no node meets the constraints of shop_files \(.*w2\) and shop_db \(.*w1\)/, SIZED, on('w2'))
  await refused(/shop_big.group cannot have a size of 50.*free some/, { 'shoal.group': 'big', 'shoal.size': '50G' })
  await refused(noHome, SIZED, { mode: { global: {} } })
  await refused(noHome, { ...SIZED, 'shoal.home': 'none' })
  await refused(
    noHome,
    {},
    mounts(mount('shop_files', PLAIN, { volumeDriver: { name: '', options: { type: 'nfs' } } })),
  )
  await refused(noHome, {}, mounts(mount('', PLAIN, { target: '/data' })))
  await refused(/a volume named shop_taken.group exists/, { 'shoal.group': 'taken' })
  await refused(/shop_data.group: it is a group/, {}, { volumes: [GROUP] })
  await refused(/shop_db puts it in shop_data.group/, { 'shoal.group': 'other' }, { volumes: ['shop_db'] })
  await refused(/put \{\{.Task.Slot\}\} in its name too/, { 'shoal.group': 'g{{.Task.Slot}}' })
  const two = mounts(mount('shop_a', { ...STANDBY, 'shoal.group': 'a' }), mount('shop_b', { 'shoal.group': 'b' }))
  await refused(/also mounts volume shop_b.group.*the same label shoal.group/, {}, two)
  await refused(/give a name of up to 63 letters/, { 'shoal.group': 'a/b' })
})

scripted('a group keeps a label until all services agree, but grows at once', async (t, shop) => {
  for (const name of ['db', 'files']) await shop.start(name, STANDBY)
  const next = { ...PLAIN, 'shoal.size': '2G', 'shoal.standby': '5s' }
  await shop.put('files', next)
  t.like(shop.labels(), { 'shoal.size': '2G', 'shoal.standby': '10s' })
  t.regex(await shop.problem('volume_group_mismatch'), /^shop_data.group has one shoal.size .*"1G".*"2G"/)
  await shop.put('db', next)
  t.like(shop.labels(), next)
  await shop.untilStandby()
  await shop.put('db', SIZED)
  t.like(shop.labels(), next)
  await shop.put('files', SIZED)
  t.deepEqual([shop.labels()['shoal.size'], shop.volume().standby], ['1G', null])
})

scripted(
  'the home of a new group meets the constraints of services that wait for their dependencies',
  async (t, shop) => {
    for (const host of ['w1', 'w2', 'w3']) {
      const labels = { 'shoal.group': host }
      const dependencies = [StepDependency.create({ name: `shop_db${host}`, condition: 'service_healthy' })]
      const services = [
        DeployedService.create({ spec: spec(`db${host}`, labels) }),
        DeployedService.create({ spec: spec(`app${host}`, labels, on(host)), dependencies }),
      ]
      t.is((await deployStack(shop.sim, 'shop', [], { services })).error, '')
      t.deepEqual([...shop.hostsOf(`shop_db${host}`), ...shop.hostsOf(`shop_app${host}`)], [host, host])
    }
  },
)

scripted('each slot can have a group, and a task mounts both of its members', async (t, shop) => {
  const options = { volumes: ['shop_db{{.Task.Slot}}', 'shop_wal{{.Task.Slot}}'] }
  const labels = { ...STANDBY, 'shoal.group': 'g{{.Task.Slot}}' }
  for (const replicas of [1, 2]) await shop.put('db', labels, { ...options, replicas })
  await untilAvailable(shop.sim, 'shop_db')
  t.deepEqual(shop.groups(), { 'shop_g1.group': ['shop_db1', 'shop_wal1'], 'shop_g2.group': ['shop_db2', 'shop_wal2'] })
  const second = () => shop.sim.containers('shop_db').find(({ task }) => task.slot === 2)!
  for (const [i, directory] of [...second().mounts.values()].entries()) appendWrite(directory, i)
  await shop.untilStandby('shop_wal2')
  const [first, target] = [shop.volume('shop_db1').copyId, shop.volume('shop_wal2').standby!.nodeId]
  await shop.move('shop_wal2', target)
  t.deepEqual([second().host.name, [...second().mounts.values()].map(writesIn)], [target, [[0], [1]]])
  t.is(shop.volume('shop_db1').copyId, first)
})

scripted('volumes that were created by hand with the label join by a conversion, if they agree', async (t, shop) => {
  const byHand = async (name: string, host: string, labels: Labels) => {
    await shop.host(host).daemon!.storage.volumes.create({ name: `shop_${name}`, labels })
    await shop.sim.clock.sleep(10_000)
    await shop.start(name, {})
  }
  await byHand('db', 'w1', PLAIN)
  await byHand('files', 'w2', SIZED)
  t.regex(await shop.problem('volume_group_mismatch'), /is not in group data.group yet/)
  await refuses(t, shop, /one shoal.size .* not set on volume shop_db.*"1G.*shop_files/, () =>
    shop.move('shop_db', 'w3'),
  )
  await shop.put('files', NONE)
  await byHand('queue', 'w2', PLAIN)
  await shop.move('shop_db', 'w3')
  t.deepEqual(shop.groups(), { 'data.group': ['shop_db', 'shop_queue'] })
  t.deepEqual([shop.data('db'), shop.data('queue'), shop.hostsOf('shop_queue')], [[1], [1], ['w3']])
})

scripted(
  'a volume keeps its size and standby until its conversion, and after one that is cancelled',
  async (t, shop) => {
    await shop.start('db', { 'shoal.size': '1G', 'shoal.standby': '10s' })
    await shop.untilStandby('shop_db')
    const state = () => {
      const { copyId, standby } = shop.volume('shop_db')
      return [copyId, standby?.copyId, shop.host(shop.volume('shop_db').home).disk.active.get('shop_db')?.labels]
    }
    const before = state()
    const warning = await shop.put('db', { ...STANDBY, 'shoal.size': '5G' })
    t.regex(warning, /^volume shop_db is not in group shop_data.group yet.*`shoal volume move shop_db w\d`[^\n]*$/)
    await shop.beginMove('shop_db', 'w3')
    await shop.sim.until('it switches', () => shop.volume('shop_db').move?.phase === MovePhase.MOVE_SWITCHING)
    await shop.command('cancelMove', 'shop_db')
    await untilAvailable(shop.sim, 'shop_db')
    t.deepEqual([state(), shop.groups(), shop.data('db')], [before, {}, [1]])
    t.regex(shop.labels('shop_db')['shoal.size']!, /^1(G|073741824)/)
    await shop.move('shop_db', 'w3')
    await shop.untilStandby()
    t.deepEqual([shop.labels()['shoal.size'], shop.volume().home, shop.data('db')], ['5G', 'w3', [1]])
  },
)

scripted('a move that has begun before the label is not taken for the conversion', async (t, shop) => {
  await shop.start('db', ALONE, on('w1'))
  await shop.put('db', ALONE)
  await shop.beginMove('shop_db', 'w2')
  await updateService(shop.sim, 'shop_db', () => spec('db', PLAIN))
  await t.throwsAsync(shop.beginMove('shop_db', 'w2'), { code: 'volumeMoving' })
  await shop.untilMoved()
  const { id, conversion } = await shop.beginMove('shop_db', 'w2')
  t.like(await shop.beginMove('shop_db', 'w2'), { id, conversion })
})

scripted('a new volume does not join a group that is being dissolved', async (t, shop) => {
  await shop.start('db', PLAIN)
  await shop.put('db', NONE)
  // The source does not begin to send, so the new task can start meanwhile.
  const { home } = shop.volume()
  await shop.describe(home, { volumeTransfers: [] })
  await shop.beginMove('shop_db', home)
  await shop.put('files', PLAIN)
  await shop.sim.clock.sleep(5000)
  const written = shop.data('files') ? [1] : []
  for (const id of written) shop.write('files', id)
  await shop.describe(home, {})
  await shop.untilMoved()
  await untilAvailable(shop.sim, 'shop_files')
  t.deepEqual([shop.groups(), shop.data('db'), shop.data('files')], [{ [GROUP]: ['shop_files'] }, [1], written])
})

scripted('a member without the label stays in its group, and leaves it with none', async (t, shop) => {
  for (const name of ['db', 'files']) await shop.start(name, STANDBY)
  for (const name of ['db', 'files']) t.regex(await shop.put(name, {}), /stays in group shop_data.group[^\n]*$/)
  t.like(shop.labels(), STANDBY)
  t.regex(await shop.put('files', NONE), /is still in group shop_data.group/)
  await shop.move('shop_files', shop.volume().home)
  t.deepEqual([shop.groups(), shop.labels('shop_files')], [{ [GROUP]: ['shop_db'] }, NONE])
  await shop.untilStandby()
  t.deepEqual([shop.data('db'), shop.data('files')], [[1], [1]])
})

scripted('members are removed one by one, and the group with the last', async (t, shop) => {
  for (const name of ['db', 'files']) await shop.start(name, PLAIN)
  await refuses(t, shop, /in use by service shop_db$/, () => shop.command('remove', 'shop_db'))
  for (const name of ['db', 'files']) await shop.remove(name)
  await refuses(t, shop, /remove its members shop_db and shop_files/, () => shop.command('remove', GROUP))

  // The home deletes the files when the managers have agreed, which may be before it gets its assignments.
  const { daemon, disk } = shop.host(shop.volume().home)
  await daemon!.storage.volumes.remove('shop_db', { force: false })
  await shop.settle()
  await shop.command('remove', 'shop_db')
  t.deepEqual([shop.groups(), disk.member('shop_db')], [{ [GROUP]: ['shop_files'] }, null])
  await shop.start('db', PLAIN)
  t.deepEqual(shop.data('db'), [1])

  await shop.remove('db')
  for (const name of ['db', 'files']) await shop.command('remove', `shop_${name}`)
  t.deepEqual(shop.sim.view().list('volume'), [])
})

scripted('only a group that is lost is abandoned, with all members', async (t, shop) => {
  for (const name of ['db', 'files']) await shop.start(name, PLAIN)
  await refuses(t, shop, /is not lost/, () => shop.command('abandon', GROUP))
  await shop.lose(shop.volume().home)
  await refuses(t, shop, /run `shoal volume abandon shop_data.group`/, () => shop.command('abandon', 'shop_db'))
  t.regex(await shop.problem('volume_unavailable'), /^shop_data.group is on w\d, which is down/)
  await shop.command('abandon', GROUP)
  for (const name of ['db', 'files']) await untilAvailable(shop.sim, `shop_${name}`)
  t.deepEqual([shop.data('db'), shop.data('files'), shop.hostsOf('shop_db')], [[], [], shop.hostsOf('shop_files')])
})

scripted('a member that an adopted copy lacks waits for its own copy', async (t, shop) => {
  await startOn(shop, 'w1', 'db', PLAIN)
  await startOn(shop, 'w2', 'files', ALONE)
  await shop.put('files', PLAIN)
  await shop.move('shop_files', 'w3')
  await shop.lose('w3')
  await refuses(t, shop, /adopt --retired shop_data.group w1/, () => shop.command('adopt', 'shop_db', retiredOn('w1')))
  await shop.command('adopt', GROUP, retiredOn('w1'))
  t.regex(await shop.problem('volume_unavailable'), /^shop_files is missing.*adopt --retired shop_files w2/)
  t.deepEqual([shop.data('db'), shop.data('files')], [[1], undefined])
  await shop.command('adopt', 'shop_files', retiredOn('w2'))
  await shop.move('shop_files', 'w1')
  t.deepEqual([shop.groups(), shop.data('files')], [{ [GROUP]: ['shop_db', 'shop_files'] }, [1]])
})

scripted('when all members have gone back to their own copies, the group can be formed again', async (t, shop) => {
  await startOn(shop, 'w1', 'db', ALONE)
  await shop.put('db', SIZED)
  await shop.move('shop_db', 'w3')
  await shop.lose('w3')
  await shop.command('adopt', 'shop_db', retiredOn('w1'))
  await shop.put('db', { ...PLAIN, 'shoal.size': '2G' })
  await shop.move('shop_db', 'w2')
  t.deepEqual([shop.groups(), shop.data('db'), shop.hostsOf('shop_db')], [{ [GROUP]: ['shop_db'] }, [1], ['w2']])
  t.is(shop.host('w2').disk.active.get(GROUP)!.labels!['shoal.size'], '2G')
})

scripted('a member whose new group is lost comes back with the copy of its former group', async (t, shop) => {
  await startOn(shop, 'w1', 'db', PLAIN)
  await shop.put('db', { 'shoal.group': 'other' })
  await shop.move('shop_db', 'w3')
  await refuses(t, shop, /shop_db.*left/, () => shop.command('adopt', GROUP, retiredOn('w1')))
  await shop.lose('w3')
  await shop.command('adopt', GROUP, retiredOn('w1'))
  t.deepEqual([shop.groups()[GROUP], shop.data('db')], [['shop_db'], [1]])
})

scripted("a member's own copy is adopted if it is newer than the group's", async (t, shop) => {
  await startOn(shop, 'w1', 'db', PLAIN)
  await shop.put('db', NONE)
  await shop.move('shop_db', 'w1')
  shop.write('db', 2)
  await shop.put('db', PLAIN)
  await shop.move('shop_db', 'w3')
  await shop.lose('w3')
  await shop.command('adopt', 'shop_db', retiredOn('w1'))
  t.deepEqual(shop.data('db'), [1, 2])
})

scripted('a member runs on its own group beside an adopted copy that has its earlier files', async (t, shop) => {
  for (const name of ['db', 'files']) await startOn(shop, 'w1', name, PLAIN)
  await shop.put('files', { 'shoal.group': 'other' })
  await shop.move('shop_files', 'w2')
  shop.write('files', 2)
  await shop.command('adopt', GROUP, retiredOn('w1'))
  await shop.move('shop_files', 'w1')
  await untilAvailable(shop.sim, 'shop_files')
  t.deepEqual([shop.data('db'), shop.data('files')], [[1], [1, 2]])
})

scripted('a member that a retired standby has received later is not left out for good', async (t, shop) => {
  await shop.start('db', STANDBY)
  await shop.untilStandby()
  await shop.start('files', STANDBY)
  await shop.sim.clock.sleep(30_000)
  const { home, standby } = shop.volume()
  for (const name of ['db', 'files']) await shop.put(name, SIZED)
  await shop.lose(home)
  await shop.command('adopt', GROUP, retiredOn(standby!.nodeId))
  await shop.sim.clock.sleep(10_000)
  t.deepEqual([shop.data('db'), shop.data('files')], [[1], [1]])
})

scripted('a drain and a reboot move the group to its standby, without a full copy', async (t, shop) => {
  for (const name of ['db', 'files']) await shop.start(name, STANDBY)
  const drain = (name: string) => updateNode(shop.sim, shop.host(name), { availability: NodeAvailability.DRAIN })
  const reboot = async (name: string) => {
    await shop.features.maintenance.start(
      StartMaintenanceRequest.create({ kind: MaintenanceKind.KIND_REBOOT, nodes: [name] }),
    )
    const operation = () => shop.sim.view().cluster()!.maintenance!.operation!
    await shop.sim.until('it has ended', () => operation().state !== OperationState.OPERATION_RUNNING)
  }
  for (const leave of [drain, reboot]) {
    await shop.untilStandby()
    const { home, standby } = shop.volume()
    for (const name of ['db', 'files']) shop.write(name, 2)
    await leave(home)
    const hosts = () => [...shop.hostsOf('shop_db'), ...shop.hostsOf('shop_files')].join()
    await shop.sim.until('both have moved', () => hosts() === `${standby!.nodeId},${standby!.nodeId}`, 120_000)
    await updateNode(shop.sim, shop.host(home), { availability: NodeAvailability.ACTIVE })
    await shop.settle()
  }
  t.deepEqual([shop.data('db'), shop.data('files'), shop.sim.state(Snapshots).fullCopies], [[1, 2, 2], [1, 2, 2], 1])
})

scripted('a quota counts the size of a group once', async (t, shop) => {
  const limits = QuotaLimits.create({ volumeBytes: 1.5 * GIB })
  await shop.features.quotas.update(UpdateQuotaRequest.create({ stack: 'shop', limits }), null)
  const add = (name: string, labels: Labels) =>
    create(shop.sim, { service: spec(name, labels) }, deployer('ann', 'shop')).then(() => shop.settle())
  for (const name of ['db', 'files', 'queue']) await add(name, STANDBY)
  await refuses(t, shop, /quota/, () => add('mail', { ...SIZED, 'shoal.group': 'other' }))
})

scripted("a deployer cannot reach another stack's group", async (t, shop) => {
  await shop.start('db', PLAIN)
  const bob = deployer('bob', 'wiki')
  const add = async (volume: string, volumeLabels: Labels) => {
    await create(shop.sim, { service: serviceSpec('wiki_app', { volumes: [volume], volumeLabels }) }, bob)
    await shop.settle()
  }
  await refuses(t, shop, /shop_db/, () => add('shop_db', NONE))
  await refuses(t, shop, /shop_data.group/, () => add(GROUP, {}))
  await refuses(t, shop, /it must be wiki/, () => add('wiki_pages', { ...PLAIN, [STACK_LABEL]: 'shop' }))
  await add('wiki_pages', PLAIN)
  t.deepEqual(shop.groups(), { [GROUP]: ['shop_db'], 'wiki_data.group': ['wiki_pages'] })
  t.is(volumeObject(shop.sim.view(), 'wiki_data.group')!.spec!.annotations!.labels[STACK_LABEL], 'wiki')
})

scripted('a stack with two standbys gets the suggestion of the label, unless it has decided', async (t, shop) => {
  const separate = { 'shoal.size': '1G', 'shoal.standby': '10s', [STACK_LABEL]: 'shop' }
  t.is(await shop.put('db', separate), '')
  t.regex(await shop.put('files', separate), /volumes shop_db and shop_files each have .* shoal.group=data/)
  t.is(await shop.put('files', { ...separate, ...NONE }), '')
})

scripted(
  'a stack file changes a label of all members or of none, but a rollback may leave one behind',
  async (t, shop) => {
    const larger = { ...SIZED, 'shoal.size': '2G' }
    const deploy = (db: Labels, files: Labels, fields = {}) =>
      deployStack(shop.sim, 'shop', [spec('db', db), spec('files', files)], fields)
    t.is((await deploy(SIZED, SIZED)).error, '')
    await shop.settle()
    await refuses(t, shop, /"2G" on volume shop_db .* "1G" on volume shop_files/, () => deploy(larger, SIZED))
    t.is((await deploy(larger, larger)).error, '')
    t.is(shop.labels()['shoal.size'], '2G')
    t.is((await deploy(SIZED, larger, { options: DeploymentOptions.create({ rollbackTo: 1 }) })).error, '')
  },
)

scripted('each member has its own writers', async (t, shop) => {
  const update = UpdateConfig.create({ parallelism: 1, order: UpdateOrder.START_FIRST })
  const overlap = async (name: string, writers: string): Promise<number> => {
    const labels = { ...STANDBY, 'shoal.writers': writers }
    await shop.start(name, labels, { spec: { update } })
    let most = 0
    shop.sim.containerStarted.on(() => {
      most = Math.max(most, shop.sim.containers(`shop_${name}`).length)
    })
    await shop.put(name, labels, { spec: { update }, image: 'app:2' })
    await shop.sim.until('it is updated', () => most > 0)
    return most
  }
  t.deepEqual([await overlap('db', 'one'), await overlap('files', 'shared')], [1, 2])
  t.deepEqual(shop.groups(), { [GROUP]: ['shop_db', 'shop_files'] })
})

scripted('a change that the group cannot follow is accepted with a warning', async (t, shop) => {
  await shop.start('db', SIZED, on('w1'))
  await shop.start('files', SIZED)
  t.regex(
    await shop.put('files', { ...SIZED, 'shoal.size': '2G' }),
    /"1G" on volume shop_db .* "2G" on volume shop_files/,
  )
  t.regex(
    await shop.put('db', SIZED, on('w2')),
    /shop_data\.group is on w1, which does not meet the service's constraints/,
  )
  await shop.put('files', NONE)
  t.regex((await shop.beginMove('shop_files', shop.host('w2').nodeId)).conversion, /all of shop_data\.group leaves w1/)
})
