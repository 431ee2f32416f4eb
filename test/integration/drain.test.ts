// What clients and operators observe while a service's node is drained and the service is updated.
import test from 'ava'
import { type LabHost, lab, ok, running, swarm, tasks, until, webImage } from './support.js'
import { drainAway, load, lostOf, serveWeb, shoal } from './updates.js'

test.serial('no request is lost while a node is drained start-first and the service is updated', async (t) => {
  t.timeout(400_000)
  const l = await lab('idrn', '10.92.47', 1, 2)
  try {
    const [m1] = l.plan.hosts as [LabHost]
    await swarm(l)
    const image = await webImage(l, m1)
    await serveWeb(l, m1, image)
    const [first] = await running(m1, 'web', 1, 60)

    // By connections that are kept and by new ones, through the mesh and to the virtual address.
    const end = await load(l, m1, image)
    const drained = await drainAway(m1)
    t.is(drained.status, 0, drained.stderr)
    t.regex(drained.stdout, /1 task remaining on the node[\s\S]*node drained: no tasks remain\n$/)
    const [second] = await running(m1, 'web', 1, 60)
    t.not(second!.NodeID, first!.NodeID)
    const restarted = await shoal(m1, 'service', 'restart', 'web')
    t.is(restarted.status, 0, restarted.stderr)
    t.not((await running(m1, 'web', 1, 60))[0]!.ID, second!.ID)
    const results = await end()
    t.true(Object.values(results).every((r) => r.sent > 100))
    t.deepEqual(lostOf(results), [])

    t.like(await shoal(m1, 'status'), { status: 0 })
    t.is((await shoal(m1, 'service', 'stop', 'web')).status, 0)
    await until('it has stopped', 60, async () => (await tasks(m1, 'web')).every((x) => x.Status.State !== 'running'))
    t.regex((await shoal(m1, 'status')).stdout, /\nweb +0\/1 +stopped\n/)
    t.is((await shoal(m1, 'service', 'start', 'web')).status, 0)
    await running(m1, 'web', 1, 60)

    await ok(m1, 'service', 'create', '-d', '--name', 'big', '--reserve-memory', '1024g', image)
    const words = 'no suitable node (insufficient resources on 3 nodes): 1TiB of memory'
    await until('stock docker tells why', 60, async () =>
      (await ok(m1, 'service', 'ps', '--no-trunc', '--format', '{{.Error}}', 'big')).includes(words),
    )
    const status = await shoal(m1, 'status')
    t.is(status.status, 1)
    t.true(status.stdout.includes(`service big: 0 of 1 tasks run: ${words}`), status.stdout)
    const why = (await shoal(m1, 'service', 'explain', 'big.1')).stdout
    t.is((why.match(/NO {2}resources +1TiB of memory wanted, /g) ?? []).length, 3, why)
    t.regex((await shoal(m1, 'service', 'explain', 'big.7')).stderr, /service big has no task 7/)
  } finally {
    await l.down()
  }
})
