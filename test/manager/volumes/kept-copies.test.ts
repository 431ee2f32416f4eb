// Every copy that Shoal keeps can be adopted, and remedies say what they lose.
import { FailoverVolumeRequest, FormerCopyReason } from '#proto'
import { removalRemedy } from '../../../src/api/routes/cluster-volumes.js'
import { ALONE, GROUP, PLAIN, refuses, retiredOn, type Shop, STANDBY, scripted, startOn } from './shop.js'

async function listed(shop: Shop, name: string) {
  await shop.sim.clock.sleep(15_000)
  return (await shop.features.volumes.list()).find((volume) => volume.name === name)!
}

scripted('an older retired copy is adopted by its id', async (t, shop) => {
  for (const name of ['db', 'files']) await startOn(shop, 'w1', name, PLAIN)
  for (const host of ['w2', 'w1', 'w2']) {
    await shop.move('shop_db', host)
    shop.write('db', 2)
  }
  const copyId = (await listed(shop, GROUP)).formerCopies.at(-1)!.copy.id
  const adopt = (name: string, host: string) => shop.command('adopt', name, { ...retiredOn(host), copyId })
  await refuses(t, shop, new RegExp(`w2 has no retired copy .*${copyId} on w1`), () => adopt(GROUP, 'w2'))
  const { message } = await t.throwsAsync(adopt('shop_db', 'w1'))
  t.regex(message, /also replaces the data of shop_files/)
  await shop.adoptAsIn(message)
  t.deepEqual(shop.data('db'), [1])
})

for (const home of ['w1', 'w2'])
  scripted(`a member that goes back to its own copy on w1 leaves its later writes on ${home}`, async (t, shop) => {
    await startOn(shop, 'w1', 'db', ALONE)
    for (const name of ['db', 'files']) await shop.put(name, PLAIN)
    await shop.move('shop_db', home)
    shop.write('db', 2)
    await shop.command('adopt', 'shop_db', retiredOn('w1'))
    const [kept] = (await listed(shop, 'shop_db')).formerCopies
    t.like(kept?.former, { nodeId: home, reason: FormerCopyReason.FORMER_ADOPT })
    t.deepEqual([shop.data('db'), shop.host(home).disk.member('shop_db')], [[1], null])
    await shop.command('adopt', 'shop_db', retiredOn(home))
    t.deepEqual(shop.data('db'), [1, 2])
  })

scripted('the copy of a group that all members have left is adopted by its id', async (t, shop) => {
  await startOn(shop, 'w1', 'db', ALONE)
  await shop.put('db', PLAIN)
  await shop.move('shop_db', 'w2')
  shop.write('db', 2)
  await shop.command('adopt', 'shop_db', retiredOn('w1'))
  await shop.sim.clock.sleep(15_000)
  const { message } = await t.throwsAsync(shop.command('adopt', 'shop_db', retiredOn('w2')))
  await shop.adoptAsIn(message)
  t.deepEqual(shop.data('db'), [1, 2])
})

scripted("no remedy for one member gives up another's data without saying so", async (t, shop) => {
  for (const name of ['db', 'files']) await shop.start(name, STANDBY)
  await shop.untilStandby()
  await shop.lose(shop.volume().home)
  t.regex(removalRemedy(await listed(shop, 'shop_files')), /^first recover .*data of shop_db: `shoal volume failover/)
  const message = /volume failover.*which empties shop_db and shop_files/
  await t.throwsAsync(shop.command('abandon', 'shop_files'), { message })
})

scripted('a member is not removed while the home that it has failed over from has its own copy', async (t, shop) => {
  await shop.start('db', { 'shoal.size': '1G', 'shoal.standby': '10s' })
  await shop.untilStandby('shop_db')
  await shop.lose(shop.volume('shop_db').home)
  await shop.features.volumes.failover(FailoverVolumeRequest.create({ name: 'shop_db' }))
  await shop.settle()
  for (const name of ['db', 'files']) await shop.put(name, STANDBY)
  await shop.move('shop_db', shop.volume().home)
  await shop.remove('db')
  await t.throwsAsync(shop.command('remove', 'shop_db'), { message: /its former home w\d has an outdated copy/ })
})
