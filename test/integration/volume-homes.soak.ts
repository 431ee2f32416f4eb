// npm run soak -- volume-homes [STEP...]: a writer has numbers acknowledged while hosts, daemons and leaders die or are cut off,
// at rest and in each phase of a move. None may be missing, and there are never two writers.
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { existsSync, readdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { call, type LabHost, lab, nodes, ok, swarm, tasks, until, webImage } from './support.js'
import { shoal } from './updates.js'
import { Writer } from './volume-writer.js'

const l = await lab('svol', '10.93.11', 3, 2)
const [m1, , , w1, w2] = l.plan.hosts as [LabHost, LabHost, LabHost, LabHost, LabHost]
const managers = l.plan.hosts.filter((h) => h.role === 'manager')
const writer = new Writer(l)
const manager = (): LabHost => managers.find((h) => l.isUp(h))!
const other = (home: LabHost): LabHost => (home.name === 'w1' ? w2 : w1)
const allReady = (): Promise<boolean> =>
  until('all nodes are ready', 120, async () => (await nodes(manager())).every((n) => n.Status.State === 'ready'))
const waitsBecause = (reason: string): Promise<boolean> =>
  until(`the task waits: ${reason}`, 120, async () =>
    (await tasks(manager(), 'db')).some((t) => t.DesiredState !== 'shutdown' && t.Status.Err?.includes(reason)),
  )

/** Each begins a failure, and returns what ends it. */
type Failure = (host: LabHost) => Promise<() => Promise<void>>
const FAILURES: Record<string, Failure> = {
  dies: (host) => l.kill(host).then(() => () => l.start(host)),
  'loses its daemon': (host) => l.killDaemon(host).then(() => () => l.startDaemon(host)),
  'is cut off': async (host) => {
    for (const h of l.plan.hosts) if (h.name !== host.name) await l.partition(host, h)
    return () => l.heal()
  },
}

const steps = new Map<string, (home: LabHost) => Promise<unknown>>()
for (const [what, fail] of Object.entries(FAILURES)) {
  steps.set(`the home ${what}, and the service is updated`, async (home) => {
    const end = await fail(home)
    await waitsBecause(`volume data is on ${home.name}, which is down`)
    await ok(manager(), 'service', 'update', '-d', '--force', '--update-order', 'start-first', 'db')
    assert.match((await shoal(manager(), 'status')).stdout, /volume data.* is on w\d, which is down/)
    await end()
  })
  for (const phase of ['copying', 'switching'])
    for (const who of ['source', 'target', 'leader'] as const)
      steps.set(`the ${who} ${what} in the phase ${phase}`, async (home) => {
        const all = await nodes(m1)
        const leader = l.host(all.find((n) => n.ManagerStatus?.Leader)!.Description.Hostname)
        const victim = { source: home, target: other(home), leader }[who]
        const at = managers.find((h) => h.name !== leader.name)!
        await call(at.socket, 'POST', `/shoal/volumes/data/move?node=${other(home).name}`)
        const seen = await until(`the phase ${phase}`, 120, async () => {
          const { Move } = await writer.volume(at)
          return Move === null ? 'over' : Move.Phase === phase && phase
        })
        const end = await fail(victim)
        // A daemon restarts at once; the other failures last until the move has ended.
        if (what === 'loses its daemon') await end()
        const { Error: error } = await until('the move has ended', 180, async () => {
          const { Move, LastMove } = await writer.volume(at)
          return Move === null && LastMove
        })
        if (what !== 'loses its daemon') await end()
        if (who === 'leader') assert.equal(error, '')
        return `${seen === 'over' ? 'too late; ' : ''}${error || 'moved'}`
      })
}
steps.set('the target has too little space', async (home) => {
  const volumes = join(other(home).dataRoot, 'volumes')
  execFileSync('mount', ['-t', 'tmpfs', '-o', 'size=8m', 'tmpfs', volumes])
  try {
    const { status, stderr } = await shoal(m1, 'volume', 'move', 'data', other(home).name)
    assert.match(stderr, /not enough space: the volume needs/)
    assert.equal(status, 1)
    return stderr.trim()
  } finally {
    execFileSync('umount', [volumes])
  }
})

try {
  await swarm(l, undefined, {})
  await writer.create(m1, await webImage(l, m1), '--constraint', 'node.role==worker')
  writeFileSync(join(writer.dataOn(await writer.home(m1)), 'table'), randomBytes(40_000_000))
  const wanted = process.argv.slice(2)
  for (const [name, step] of steps) {
    if (wanted.length > 0 && !wanted.some((pattern) => new RegExp(pattern).test(name))) continue
    const note = await step(await writer.home(manager()))
    await allReady()
    await writer.writes()
    assert.deepEqual(writer.violations(await writer.home(manager())), [])
    await call(manager().socket, 'POST', '/shoal/volumes/prune-retired')
    console.log(`ok: ${name}${note ? ` (${note})` : ''}; ${writer.acknowledged} numbers`)
  }

  // The home is given up, and returns: its copy is retired, and can be adopted again.
  const lost = await writer.home(m1)
  await l.kill(lost)
  await waitsBecause('which is down')
  assert.equal((await shoal(m1, 'volume', 'abandon', '--force', 'data')).status, 0)
  await writer.writes()
  assert(!existsSync(join(writer.dataOn(other(lost)), 'table')))
  await l.start(lost)
  await until('its copy is retired', 120, async () =>
    (await writer.volume(m1)).Copies.some((c) => c.Hostname === lost.name && c.State === 'retired'),
  )
  await allReady()
  const adopted = await shoal(m1, 'volume', 'adopt', '--force', '--retired', 'data', lost.name)
  assert.equal(adopted.status, 0, adopted.stderr)
  await until('the data is back', 120, async () => readdirSync(writer.dataOn(lost)).includes('table'))
  await writer.writes()
  console.log('ok: a home is abandoned, returns, and is adopted')
} catch (caught) {
  console.error(
    (await shoal(manager(), 'service', 'ps', '--no-trunc', 'db')).stdout,
    await writer.volume(manager()).catch(String),
  )
  throw caught
} finally {
  await l.down()
}
