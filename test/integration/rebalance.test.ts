// A host is lost and returns, and `swarm rebalance` gives it its share again while clients send requests.
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import test from 'ava'
import { DEFAULT_TIMEOUTS } from '../support/timeouts.js'
import type { LoadResult } from './http-load.js'
import { docker, type LabHost, lab, nodes, ok, running, swarm, until, webImage } from './support.js'
import { shoal } from './updates.js'

const LOAD = fileURLToPath(new URL('http-load.js', import.meta.url))

test.serial('after a host has returned, rebalance evens the spread and loses no request', async (t) => {
  t.timeout(400_000)
  const l = await lab('irbl', '10.93.120', 1, 2)
  try {
    const [m1, , w2] = l.plan.hosts as [LabHost, LabHost, LabHost]
    await swarm(l, DEFAULT_TIMEOUTS)
    const image = await webImage(l, m1)
    await ok(
      ...([m1, 'service', 'create', '-d', '--name', 'web', '--replicas', '6', '-p', '8080:80'] as const),
      ...['--update-monitor', '0s', '--stop-grace-period', '2s'],
      ...['--health-cmd', 'wget -qO- http://127.0.0.1/', '--health-interval', '500ms', '--health-retries', '60', image],
    )
    await running(m1, 'web', 6, 90)
    const { ID: lostId } = (await nodes(m1)).find((n) => n.Description.Hostname === w2.name)!
    const spread = async (): Promise<number[]> => {
      const tasks = await running(m1, 'web', 6, 90)
      return (await nodes(m1)).map((n) => tasks.filter((task) => task.NodeID === n.ID).length).sort()
    }
    await l.kill(w2)

    // These need no healthy cluster, so they run while the leader waits for the host's heartbeats.
    const refused = await docker(m1, ['service', 'update', '-d', '--label-add', 'shoal.placement=pack', 'web'])
    t.regex(refused.stderr, /invalid label shoal.placement="pack": use spread or binpack/)
    t.regex((await shoal(m1, 'swarm', 'rebalance', '--max-moves', '0')).stderr, /use a whole number from 1 to 10000/)
    t.like(await shoal(m1, 'swarm', 'update', '--auto-rebalance'), { status: 0 })
    await ok(m1, 'swarm', 'update', '--task-history-limit', '4')
    t.regex((await shoal(m1, 'info')).stdout, /Auto Rebalance: true/)
    t.like(await shoal(m1, 'swarm', 'update', '--auto-rebalance=false'), { status: 0 })
    t.notRegex((await shoal(m1, 'info')).stdout, /Auto Rebalance/)
    await ok(
      m1,
      'service',
      'create',
      '-d',
      '--name',
      'files',
      '--replicas',
      '0',
      '--mount',
      'type=bind,src=/tmp,dst=/x',
      image,
    )

    await until('its tasks are replaced', 120, async () =>
      (await running(m1, 'web', 6, 90)).every((x) => x.NodeID !== lostId),
    )
    await l.start(w2)
    await until('it is ready', 90, async () => (await nodes(m1)).every((n) => n.Status.State === 'ready'))
    t.deepEqual(await spread(), [0, 3, 3])
    const specs = (): Promise<string> =>
      ok(m1, 'service', 'inspect', '-f', '{{json .Spec}}{{json .PreviousSpec}}', 'web')
    const before = await specs()
    const dryRun = await until('it is eligible', 60, async () => {
      const { stdout } = await shoal(m1, 'swarm', 'rebalance', '--dry-run')
      return stdout.endsWith('Would move 2 tasks.\n') && stdout
    })
    t.regex(dryRun, /^Skipped: files has a bind mount \(\/tmp\)\nTASK +FROM +TO\n(web\.\d +\w+ +w2\n){2}/)

    const url = `http://${m1.address}:8080/`
    await until('the mesh answers from all tasks', 60, () =>
      l.inNetns(m1.netns, ['curl', '-fsS', '--fail-early', '-m', '5', ...Array<string>(24).fill(url)]),
    )
    const over = join(l.plan.dir, 'over')
    const load = l.inNetns(m1.netns, [process.execPath, LOAD, 'ask', url, over])
    load.catch(() => {}) // awaited below
    const moved = await shoal(m1, 'swarm', 'rebalance', 'web')
    await until('the old containers have stopped', 60, async () => {
      const states = await ok(
        m1,
        'service',
        'ps',
        '-f',
        'desired-state=shutdown',
        '--format',
        '{{.CurrentState}}',
        'web',
      )
      return !states.includes('Running')
    })
    writeFileSync(over, '')
    t.is(moved.status, 0, moved.stdout + moved.stderr)
    t.regex(moved.stdout, /: moved to w2 \(1\/2\)\n[\s\S]*: moved to w2 \(2\/2\)\nMoved 2 tasks\.\n$/)
    const { sent, lost } = JSON.parse(await load) as LoadResult
    t.deepEqual(lost, [])
    t.true(sent > 20, `${sent} requests`)
    t.deepEqual(await spread(), [2, 2, 2])
    t.is(await specs(), before)
    t.is((await shoal(m1, 'swarm', 'rebalance', 'web')).stdout, 'No tasks to move.\n')

    // Placement labels in a stack file, with the short names of its services.
    const file = join(l.plan.dir, 'stack.json')
    const service = (deploy: object): object => ({ image, stop_grace_period: '0s', deploy })
    const services = {
      db: service({ placement: { constraints: [`node.id==${lostId}`] } }),
      cache: service({ replicas: 2, labels: { 'shoal.placement.with': 'db' } }),
      batch: service({ replicas: 3, labels: { 'shoal.placement.avoid': 'db' } }),
    }
    writeFileSync(file, JSON.stringify({ version: '3.8', services }))
    await ok(m1, 'stack', 'deploy', '--detach', '-c', file, 'app')
    await until('the rules hold', 120, async () => {
      const [cache, batch] = [await running(m1, 'app_cache', 2, 90), await running(m1, 'app_batch', 3, 90)]
      return cache.every((task) => task.NodeID === lostId) && batch.every((task) => task.NodeID !== lostId)
    })
  } finally {
    await l.down()
  }
})
