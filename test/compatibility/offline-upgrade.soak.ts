// npm run soak -- offline-upgrade [REVISION | CHECKOUT]: the daemons of a cluster of 0.2.0 with every kind of object are
// stopped and upgraded together. A worker that is left out is refused. Nothing is lost, no container restarts, each
// object can be changed afterwards, and the old version's backup of the swarm can be restored.
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { until } from '../integration/support.js'
import { Cluster, WAIT_S } from './cluster.js'
import { createObjects } from './objects.js'
import { builtCheckout } from './previous-release.js'
import { containers, differences, storedObjects } from './stored-objects.js'
import { check, failed, report, waitUntilHealthy, waitUntilUpgraded } from './upgrade-checks.js'

const REVISION_OF_0_2_0 = 'beab6627'
/** The differences in which the API of 0.2.0 was wrong about an unchanged object. 0.4.0 has corrected both. */
const API_CORRECTIONS = [
  // A network attachment was shown as a container's task.
  /^ \/tasks \w+ Spec Runtime: "container" is now "attachment"$/,
  // A network had an option that nobody had requested.
  /^ \/networks\S+ \w+ IPAM Options: \{"com\.docker\.network\.ipam\.serial":"true"\} is now null$/,
]

const checkout = builtCheckout(process.argv[2] ?? REVISION_OF_0_2_0)
const c = await Cluster.up({ name: 'ioffline', subnet: '10.97.63', checkout, managers: 3, workers: 1 })
try {
  const kinds = await createObjects(c)
  const verifyAll = (): Promise<unknown> => Promise.all(kinds.map((kind) => kind.verify?.(c)))
  const serviceNames = (): Promise<string> => c.shoal('service ls --format {{.Name}}')
  // By default the refused worker would be down after 10 s, and its tasks would be replaced.
  await c.shoal('swarm update --dispatcher-heartbeat 1m')
  await verifyAll()
  await waitUntilHealthy(c)
  await c.shoal(`swarm backup ${c.file('swarm.backup')}`)
  const [before, containersBefore, namesBefore] = [await storedObjects(c), await containers(c), await serviceNames()]
  report(`${await c.shoal('--version')}: ${Object.keys(before).length} objects`)

  c.client = '.'
  const version = (await c.shoal('--version')).split(' ').at(-1)!
  const worker = c.hosts.at(-1)!
  await c.upgradeTogether(c.hosts.slice(0, -1), '.')
  await check('the old worker is refused, with the remedy', () =>
    until('its log has the remedy', WAIT_S, async () =>
      readFileSync(worker.log, 'utf8').includes('one minor version at a time'),
    ),
  )
  await c.upgrade(worker, '.')
  for (const host of c.hosts) await waitUntilUpgraded(c, host, version)
  await check('all objects work', verifyAll)
  await check('nothing is lost', async () => {
    const found = differences(before, await storedObjects(c))
    assert.deepEqual(
      found.filter((line) => !API_CORRECTIONS.some((correction) => correction.test(line))),
      [],
    )
  })
  await check('no container has restarted', async () => assert.deepEqual(await containers(c), containersBefore))
  await check('the cluster reports no problem', () => waitUntilHealthy(c))
  for (const kind of kinds) await check(`${kind.name} can be changed`, () => kind.change(c))
  await check('the old backup is restored', async () => {
    await c.shoal(`swarm restore --force --advertise-addr ${c.manager.address} ${c.file('swarm.backup')}`)
    await until('the services are back', WAIT_S, async () => (await serviceNames()) === namesBefore)
  })
  assert.deepEqual(failed, [])
  report('ok')
} catch (e) {
  console.error(c.logs())
  throw e
} finally {
  await c.down()
}
