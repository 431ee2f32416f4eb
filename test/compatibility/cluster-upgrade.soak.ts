// npm run soak -- cluster-upgrade [REVISION | CHECKOUT]: a cluster of the previous release with every kind of object is
// upgraded node by node, as in docs/manual/maintenance.md. Nothing is lost, no container restarts, and each object can
// be changed afterwards.

import assert from 'node:assert/strict'
import { running, until } from '../integration/support.js'
import { Cluster, WAIT_S } from './cluster.js'
import { createObjects, OBJECT_KINDS } from './objects.js'
import { builtCheckout, previousRevision } from './previous-release.js'
import { containers, differences, storedObjects } from './stored-objects.js'
import { check, failed, report, waitUntilHealthy, waitUntilUpgraded } from './upgrade-checks.js'

const checkout = builtCheckout(process.argv[2] ?? previousRevision())

const c = await Cluster.up({ name: 'iupgrade', subnet: '10.97.6', checkout, managers: 3, workers: 1 })
try {
  const kinds = await createObjects(c)
  for (const kind of OBJECT_KINDS) if (!kinds.includes(kind)) report(`the earlier release has no ${kind.name}`)
  const verifyAll = (): Promise<unknown> => Promise.all(kinds.map((kind) => kind.verify?.(c)))
  await verifyAll()
  await waitUntilHealthy(c)
  await c.shoal(`swarm backup ${c.file('swarm.backup')}`)
  const [objectsBefore, containersBefore] = [await storedObjects(c), await containers(c)]
  report(
    `${await c.shoal('--version')}: ${Object.keys(objectsBefore).length} objects, ${containersBefore.length} containers`,
  )

  c.client = '.'
  const version = (await c.shoal('--version')).split(' ').at(-1)!
  // The leader goes first, so that an old leader has a new follower, and the new API talks to it.
  for (const host of c.hosts) {
    await c.upgrade(host, '.')
    await waitUntilUpgraded(c, host, version)
    report(`${host.name} runs ${version}`)
    await check('all objects work', verifyAll)
    await check('nothing is lost', async () => assert.deepEqual(differences(objectsBefore, await storedObjects(c)), []))
    await check('all nodes start new tasks', async () => {
      await c.shoal(`service create -d --name mixed --mode global --stop-grace-period 0s --network front ${c.image}`)
      await running(c.manager, 'mixed', c.hosts.length, WAIT_S)
      await c.shoal('service rm mixed')
      await until(
        'the new tasks end',
        WAIT_S,
        async () => !(await containers(c)).some((line) => line.includes('/mixed.')),
      )
    })
    await check('no container has restarted', async () => assert.deepEqual(await containers(c), containersBefore))
  }
  await check('the cluster reports no problem', () => waitUntilHealthy(c))

  for (const kind of kinds) await check(`${kind.name} can be changed`, () => kind.change(c))
  await check('the cluster reports no problem', () => waitUntilHealthy(c))
  assert.deepEqual(failed, [])
  report('ok')
} catch (e) {
  console.error(c.logs())
  throw e
} finally {
  await c.down()
}
