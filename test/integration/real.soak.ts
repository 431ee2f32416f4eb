// npm run soak -- real: examples/shop on five hosts, under pgbench and HTTP load, through the events of ordinary operation.
// Prints failed requests and the longest gap for each event. Fails if an acknowledged row is lost or the stack does not recover.
import assert from 'node:assert/strict'
import { HttpLoad } from './shop/load.js'
import { fetchPackages, Shop } from './shop/shop.js'
import { type LabHost, lab, nodes, running, swarm, until } from './support.js'

const packages = fetchPackages()
const l = await lab('real', '10.92.90', 3, 2, ['--live-restore'])
const shop = new Shop(l)
const acknowledgedOrders: number[] = []

async function deploy(version: string): Promise<void> {
  const r = await shop.deploy({ APP_VERSION: version })
  assert.equal(r.status, 0, r.stdout + r.stderr)
}

/** The worker that runs Redis, or else one that runs the application. */
async function busiestWorker(): Promise<LabHost> {
  const tasks = [...(await running(shop.admin, 'shop_cache', 1, 60)), ...(await running(shop.admin, 'shop_app', 3, 60))]
  const names = new Map((await nodes(shop.admin)).map((node) => [node.ID, node.Description.Hostname]))
  return l.host(tasks.map((task) => names.get(task.NodeID)!).find((name) => name.startsWith('w')) ?? 'w1')
}

const untilNodes = (ready: number) =>
  until(
    `${ready} nodes are ready`,
    120,
    async () => (await nodes(shop.admin)).filter((n) => n.Status.State === 'ready').length === ready,
  )

const EVENTS: Record<string, () => Promise<void>> = {
  'good deploy': async () => {
    await deploy('2')
    assert.match(await l.inNetns(l.plan.switchNetns, ['curl', '-fsS', `${shop.admin.address}:8080`]), /"version":"2"/)
  },
  'bad deploy': async () => {
    const before = await shop.taskIds('app')
    const r = await shop.deploy({ APP_VERSION: '2', DB_HOST: 'mistyped' })
    assert.notEqual(r.status, 0, r.stdout + r.stderr)
    console.log((r.stdout + r.stderr).trim().split('\n').slice(-3).join('\n').replace(/^/gm, '    '))
    assert.deepEqual(await shop.taskIds('app'), before, 'the healthy tasks keep running')
  },
  drain: async () => {
    const { name } = await busiestWorker()
    await shop.ok(['node', 'update', '--availability', 'drain', '--order', 'start-first', '--wait', name])
    await shop.ok(['node', 'update', '--availability', 'active', name])
  },
  'dead host': async () => {
    const host = await busiestWorker()
    await l.kill(host)
    await untilNodes(4)
    await shop.allTaskIds()
    await until('the application answers without the host', 60, () =>
      l.inNetns(l.plan.switchNetns, ['curl', '-fsS', '-m', '2', `${shop.admin.address}:8080`]),
    )
    await l.start(host)
    await untilNodes(5)
  },
  'prune, reboot of the database host': async () => {
    await shop.ok(['system', 'prune', '--all-nodes', '--force'])
    const before = await shop.taskIds('db')
    await l.kill(l.host('m3'))
    await l.start(l.host('m3'))
    await until('the database has restarted', 180, async () => (await shop.taskIds('db'))[0] !== before[0])
  },
  'restart of all daemons': async () => {
    const before = await shop.allTaskIds()
    await Promise.all(l.plan.hosts.map((host) => l.killDaemon(host)))
    await Promise.all(l.plan.hosts.map((host) => l.startDaemon(host)))
    await untilNodes(5)
    assert.deepEqual(await shop.allTaskIds(), before, 'no task is replaced')
  },
}

/** pgbench in a container of m1. It logs each committed transaction, and starts again when it loses the database. */
async function startPgbench(): Promise<void> {
  const loop =
    'while [ ! -e /tmp/stop ]; do pgbench -n -c 2 -R 20 -T 5 -l --log-prefix /tmp/committed; sleep 0.2; done; touch /tmp/stopped; sleep infinity'
  const client = [
    '--network',
    'shop_back',
    '--no-healthcheck',
    '-e',
    'PGHOST=db',
    '-e',
    'PGPASSWORD=only-for-the-lab',
    '-e',
    'PGCONNECT_TIMEOUT=2',
  ]
  const image = `${l.plan.registry}/shop/db:1`
  await shop.ok(['run', '--rm', ...client, image, 'pgbench', '-i', '-q'])
  await shop.ok(['run', '-d', '--name', 'pgbench', ...client, image, 'sh', '-c', loop])
}

async function stopPgbench(): Promise<number> {
  await shop.ok(['exec', 'pgbench', 'touch', '/tmp/stop'])
  await until(
    'pgbench has stopped',
    60,
    async () => (await shop.shoal(['exec', 'pgbench', 'test', '-e', '/tmp/stopped'])).status === 0,
  )
  return Number(await shop.ok(['exec', 'pgbench', 'sh', '-c', 'cat /tmp/committed* | wc -l']))
}

async function underLoad(name: string, event: () => Promise<void>): Promise<void> {
  const loads = Object.entries({ nginx: 8080, Traefik: 8081 }).map(
    ([via, port]) => [via, new HttpLoad(l.plan.switchNetns, `http://${shop.admin.address}:${port}`)] as const,
  )
  console.log(name)
  try {
    await Promise.all(loads.map(([, load]) => load.untilSteady()))
    await event()
    await shop.untilHealthy()
    await Promise.all(loads.map(([, load]) => load.untilSteady()))
  } finally {
    for (const [via, { sent, errors, longestGapMs, orders }] of await Promise.all(
      loads.map(async ([via, load]) => [via, await load.stop()] as const),
    )) {
      const kinds = [...new Set(errors)].map((kind) => `${errors.filter((e) => e === kind).length} ${kind}`).join(', ')
      console.log(
        `  ${via}: ${errors.length} of ${sent} requests failed${kinds && ` (${kinds})`}, longest gap ${longestGapMs} ms`,
      )
      acknowledgedOrders.push(...orders)
    }
  }
}

try {
  await swarm(l)
  await shop.prepare(packages)
  await deploy('1')
  await shop.untilHealthy()
  console.log('deployed: etcd is healthy, and Prometheus scrapes every task')
  await startPgbench()
  for (const [name, event] of Object.entries(EVENTS)) await underLoad(name, event)
  const acknowledgedTransactions = await stopPgbench()

  const stored = new Set((await shop.sql('select id from orders')).map(Number))
  assert.equal(new Set(acknowledgedOrders).size, acknowledgedOrders.length, 'no order id is given out twice')
  assert.deepEqual(
    acknowledgedOrders.filter((id) => !stored.has(id)),
    [],
    'no acknowledged order is lost',
  )
  const rows = Number((await shop.sql('select count(*) from pgbench_history'))[0])
  assert.ok(
    acknowledgedTransactions > 0 && rows >= acknowledgedTransactions,
    `${rows} rows of ${acknowledgedTransactions} transactions`,
  )
  console.log(
    `none lost of ${acknowledgedOrders.length} acknowledged orders and ${acknowledgedTransactions} pgbench transactions`,
  )
} catch (error) {
  for (const args of [['status'], ['stack', 'ps', '--no-trunc', 'shop']]) console.log((await shop.shoal(args)).stdout)
  throw error
} finally {
  shop.close()
  await l.down()
}
