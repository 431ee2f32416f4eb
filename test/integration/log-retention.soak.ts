// npm run soak -- log-retention [--name LAB] [--subnet A.B.C]
// Tasks print numbered lines through ten deploys, a daemon's crash, a partition and a power failure. Every line that is older
// than 10 s must then be found exactly once. Each task also writes its lines to a file outside the lab, as the reference.
import assert from 'node:assert/strict'
import { mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { type LabHost, SHOAL } from '../../src/lab/index.js'
import { run } from '../support/run.js'
import { lab, nodes, SHOALD, swarm, until, webImage } from './support.js'

const { values: options } = parseArgs({
  options: { name: { type: 'string', default: 'keptlogs' }, subnet: { type: 'string', default: '10.93.214' } },
})

const DEPLOYS = 10
const LOSS_MS = 10_000
const TALK =
  'i=0; while :; do i=$((i+1)); echo "line $TASK $i"; echo "line $TASK $i" >>/reference/$TASK; usleep 100000; done'
const LONG_LINE_BYTES = 10_000_000
const ODD = `echo before; head -c 100000 /dev/urandom; echo; head -c ${LONG_LINE_BYTES} /dev/zero | tr '\\0' x; echo; sleep 1; echo after >&2`

const referenceDir = mkdtempSync(join(tmpdir(), 'shoal-log-reference-'))
// With disks of their own, the hosts lose unflushed writes in a power failure.
const cluster = await lab(options.name, options.subnet, 3, 1, [], SHOALD, 2 ** 30)
const { hosts } = cluster.plan
const w1 = cluster.host('w1')
let manager = cluster.host('m2')

/** Runs a command. `words` are split at blanks, `args` are not. */
async function shoal(words: string, ...args: string[]): Promise<{ stdout: string; stderr: string }> {
  const result = await run(SHOAL, ['-H', `unix://${manager.socket}`, ...words.split(' '), ...args], {
    timeout: 240_000,
  })
  assert.equal(result.status, 0, `shoal ${words}: ${result.stderr}`)
  return result
}

const linesOf = (text: string): string[] => text.split('\n').slice(0, -1)
const printedLines = (): string[] =>
  readdirSync(referenceDir).flatMap((name) => linesOf(readFileSync(join(referenceDir, name), 'utf8')))

async function check(when: string, expected: readonly string[]): Promise<void> {
  const { stdout, stderr } = await until('a search succeeds', 60, () =>
    shoal('service logs --raw -t --grep ^line shop_talk'),
  )
  const lines = linesOf(stdout)
  const found = new Set(lines.map((line) => line.slice(line.indexOf(' ') + 1)))
  assert.ok(expected.length > 0)
  assert.deepEqual(
    expected.filter((line) => !found.has(line)),
    [],
    `${when}: lines are missing\n${stderr}`,
  )
  assert.equal(lines.length, found.size, `${when}: lines are repeated`)
  assert.deepEqual(lines, lines.toSorted(), `${when}: lines are out of order`)
  assert.doesNotMatch(stderr, /GAP/)
  console.log(`${when}: all ${expected.length} lines found once`)
}

async function checkFault(name: string, inject: () => Promise<unknown>): Promise<void> {
  const expected = printedLines()
  await sleep(LOSS_MS)
  await inject()
  await check(name, expected)
}

const allReady = (): Promise<unknown> =>
  until('all nodes are searched', 120, async () => (await shoal('service logs --kept -n 0 shop_talk')).stderr === '')

async function isolate(host: LabHost): Promise<void> {
  for (const other of hosts) if (other !== host) await cluster.partition(host, other)
}

try {
  await swarm(cluster)
  const image = await webImage(cluster, manager)
  await shoal('swarm update --log-retention 7d --task-history-limit 1')
  await shoal('gateway enable')
  await shoal('service create -d --name odd --restart-condition none', image, 'sh', '-c', ODD)
  const flags = [
    '--name shop_talk --label com.docker.stack.namespace=shop --mode global --env TASK={{.Node.Hostname}}-{{.Task.ID}}',
    '--stop-signal KILL --update-parallelism 0 --update-monitor 1s',
    '--log-driver json-file --log-opt max-size=20k --log-opt max-file=4 --log-opt compress=true',
    `--mount type=bind,source=${referenceDir},target=/reference`,
  ]
  await shoal(`service create -q ${flags.join(' ')}`, image, 'sh', '-c', TALK)
  for (let i = 1; i <= DEPLOYS; i++) await shoal(`service update -q --env-add VERSION=${i} shop_talk`)
  await shoal('service rm odd')
  await cluster.killDaemon(w1)
  await cluster.startDaemon(w1)
  await allReady()
  await checkFault(`after ${DEPLOYS} deploys and a crash, during a partition`, () => isolate(w1))
  await cluster.heal()
  await allReady()

  const leader = cluster.host((await nodes(manager)).find((node) => node.ManagerStatus?.Leader)!.Description.Hostname)
  if (leader === manager) manager = cluster.host('m3')
  await checkFault("after the leader's power failure", () => cluster.kill(leader))
  await cluster.start(leader)
  await allReady()
  const expected = printedLines().filter((line) => line.includes(' w1-'))
  await sleep(LOSS_MS)
  await cluster.kill(w1)
  await shoal('service rm shop_talk')
  await check("after the worker's power failure and the service's removal", expected)

  const odd = linesOf((await shoal('service logs --raw --kept odd')).stdout)
  assert.deepEqual([odd[0], odd.at(-2)?.length, odd.at(-1)], ['before', LONG_LINE_BYTES, 'after'])
  assert.match((await shoal('stack logs --until 1s -n 1 shop')).stdout, /^shop_talk@\w+ \| line \S+ \d+\n$/)
  assert.match((await shoal('gateway logs --kept')).stdout, /^\w+ \| /)
  assert.match((await shoal('service purge-logs --force shop_talk')).stderr, /when they are back: w1/)
  await cluster.start(w1)
  await until('w1 is searched', 120, async () => (await shoal('service logs --kept -n 0 odd')).stderr === '')
  await assert.rejects(shoal('service logs --kept shop_talk'), /no node has kept lines/)
  console.log('binary output, a line of 10 MB, the gateway, and a deletion while a node was down: ok')
} finally {
  await cluster.down()
  rmSync(referenceDir, { recursive: true })
}
