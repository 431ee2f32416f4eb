// The managers lose their state, and the disks keep theirs (docs/reference/volumes.md, "Data that the managers do not know").
import { CopyState, type Volume, VolumeCopy } from '#proto'
import { untilAvailable } from '../../simulation/cluster/commands.js'
import { ALONE, GROUP, NONE, on, PLAIN, type Shop, STANDBY, scripted, startOn } from './shop.js'

const OTHER = { 'shoal.group': 'other' }

/** Removes the services, and replaces the Volume objects with saved ones while no worker is connected. */
async function forget(shop: Shop, saved: readonly Volume[] = []): Promise<void> {
  for (const name of ['db', 'files']) if (shop.sim.service(`shop_${name}`)) await shop.remove(name)
  const workers = ['w1', 'w2', 'w3']
  await Promise.all(workers.map((host) => shop.disconnect(host)))
  await shop.store.update((tx) => {
    for (const { id } of tx.list('volume')) tx.remove('volume', id)
  })
  await shop.store.update((tx) => {
    for (const volume of saved) tx.create('volume', { ...volume, meta: null, isFromBackup: true })
  })
  await Promise.all(workers.map((host) => shop.reconnect(host)))
  await shop.sim.clock.sleep(20_000)
}

const save = (shop: Shop): readonly Volume[] => shop.sim.view().list('volume')

const taskErrors = (shop: Shop): string =>
  shop.sim
    .view()
    .list('task')
    .map(({ status }) => status?.err)
    .join('\n')

async function dataOf(shop: Shop, name: string): Promise<number[] | undefined> {
  await untilAvailable(shop.sim, `shop_${name}`)
  return shop.data(name)
}

for (const [change, before, after] of [
  ['is the same', PLAIN, PLAIN],
  ['has a standby', STANDBY, STANDBY],
  ['was renamed', PLAIN, OTHER],
  ['was removed', PLAIN, {}],
  ['is none', PLAIN, NONE],
  ['was added', ALONE, PLAIN],
] as const)
  scripted(`in a new swarm, services find their data if the group ${change}`, async (t, shop) => {
    for (const name of ['db', 'files']) await shop.start(name, before, before === STANDBY ? {} : on('w3'))
    await forget(shop)
    for (const name of ['new', 'db', 'files']) await shop.put(name, after)
    t.deepEqual([await dataOf(shop, 'db'), await dataOf(shop, 'files'), await dataOf(shop, 'new')], [[1], [1], []])
    if (after === STANDBY) return shop.untilStandby()
    await shop.move('shop_db', 'w1')
    t.deepEqual([await dataOf(shop, 'db'), await dataOf(shop, 'files')], [[1], [1]])
  })

for (const [what, before, after] of [
  ['a volume with an empty member', ALONE, PLAIN],
  ['a member with an empty volume', PLAIN, ALONE],
  ['a member with that of another group', PLAIN, OTHER],
] as const) {
  scripted(`a node whose report is late does not replace ${what}`, async (t, shop) => {
    await shop.start('db', before, on('w3'))
    await forget(shop)
    await shop.describe('w3', { volumes: [] })
    await shop.put('db', after, on('w3'))
    t.is(shop.data('db'), undefined)
    const remedy = taskErrors(shop)
    await shop.describe('w3', {})
    await shop.adoptAsIn(remedy)
    t.deepEqual(await dataOf(shop, 'db'), [1])
  })

  scripted(`a task that has waited for its node does not replace ${what}`, async (t, shop) => {
    await shop.start('db', before, on('w3'))
    await forget(shop)
    await shop.describe('w3', { volumes: [] })
    await shop.disconnect('w3')
    await shop.put('db', after, on('w3'))
    await shop.describe('w3', {})
    await shop.reconnect('w3')
    t.deepEqual(await dataOf(shop, 'db'), [1])
  })
}

scripted('a group on a node that is down is waited for, until it is abandoned', async (t, shop) => {
  await shop.start('db', PLAIN, on('w3'))
  await forget(shop)
  await shop.lose('w3')
  await shop.put('db', PLAIN)
  t.regex(await shop.problem('volume_unavailable'), /is on w3, which is down.*which discards all data of shop_db/)
  await shop.command('abandon', GROUP)
  t.deepEqual(await dataOf(shop, 'db'), [])
})

scripted(
  'data that arrives after the first task is reported, and of two copies the operator chooses',
  async (t, shop) => {
    await shop.start('db', PLAIN, on('w3'))
    await forget(shop)
    await shop.describe('w3', { volumes: [] })
    await shop.put('db', PLAIN, on('w1'))
    await shop.describe('w3', {})
    const problem = await shop.problem('volume_unknown_copy')
    await forget(shop)
    for (const name of ['db', 'files']) await shop.put(name, PLAIN)
    t.regex(taskErrors(shop), /volume shop_db exists on w1 and w3/)
    await shop.adoptAsIn(problem)
    t.deepEqual([await dataOf(shop, 'db'), await dataOf(shop, 'files')], [[1], []])
  },
)

for (const [what, before, after] of [
  ['into a group', ALONE, PLAIN],
  ['into another group', PLAIN, OTHER],
  ['out of a group', PLAIN, NONE],
] as const)
  scripted(`with a state from before a conversion ${what}, the remedy keeps the later writes`, async (t, shop) => {
    await startOn(shop, 'w1', 'db', before)
    const saved = save(shop)
    await shop.put('db', after)
    await shop.move('shop_db', 'w2')
    shop.write('db', 2)
    await forget(shop, saved)
    for (const name of ['db', 'new']) await shop.put(name, after)
    const problem = await shop.problem('volume_unavailable')
    t.notRegex(problem, /abandon|--retired/)
    await shop.adoptAsIn(problem)
    t.deepEqual(await dataOf(shop, 'db'), [1, 2])
  })

scripted('a restored state gets the members that were added after it', async (t, shop) => {
  await shop.start('db', PLAIN)
  const saved = save(shop)
  await shop.start('files', PLAIN)
  await forget(shop, saved)
  t.deepEqual(shop.groups(), { [GROUP]: ['shop_db', 'shop_files'] })
  await shop.command('remove', 'shop_files')
  t.deepEqual(shop.groups(), { [GROUP]: ['shop_db'] })
})

scripted('a restored state does not repeat an abandon', async (t, shop) => {
  await shop.start('db', ALONE, on('w1'))
  await shop.remove('db')
  await shop.disconnect('w1')
  await shop.command('abandon', 'shop_db')
  const saved = save(shop)
  await shop.start('db', ALONE)
  await shop.reconnect('w1')
  await forget(shop, saved)
  await shop.put('db', ALONE)
  await shop.adoptAsIn(await shop.problem('volume_unavailable'))
  t.deepEqual(await dataOf(shop, 'db'), [1])
})

scripted('in a new swarm without the home, tasks wait for the choice about its standby', async (t, shop) => {
  await shop.start('db', STANDBY)
  await shop.untilStandby()
  await shop.sim.clock.sleep(30_000)
  const { home } = shop.volume()
  await forget(shop)
  await shop.describe(home, { volumes: [] })
  t.regex((await shop.features.volumes.list())[0]!.unusable, /only in a former standby/)
  for (const name of ['files', 'db']) await shop.put(name, STANDBY)
  await shop.adoptAsIn(taskErrors(shop))
  t.deepEqual([await dataOf(shop, 'db'), await dataOf(shop, 'files')], [[1], []])
})

scripted('a prune keeps data from an earlier swarm, but not a volume whose home was taken away', async (t, shop) => {
  await shop.start('db', ALONE, on('w3'))
  await forget(shop)
  await shop.start('files', ALONE, on('w3'))
  await shop.put('files', { 'shoal.home': 'none' }, on('w3'))
  t.deepEqual(
    ['shop_db', 'shop_files'].map((name) => shop.host('w3').daemon!.volumes.isProtected(name)),
    [true, false],
  )
  const retired = (name: string, id: string) =>
    VolumeCopy.create({ name, id, volumeId: 'v', state: CopyState.COPY_RETIRED })
  await shop.describe('w1', {
    volumes: [retired('earlier', '1-a'), retired('shop_db', '1-b'), retired('removed', `${Math.ceil(shop.now())}-c`)],
  })
  const kept = (await shop.features.volumes.list()).filter(({ unusable }) => unusable !== '')
  t.deepEqual(
    kept.map(({ name }) => name),
    ['earlier'],
  )
})
