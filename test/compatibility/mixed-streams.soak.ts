// npm run soak -- mixed-streams [REVISION | CHECKOUT]: moves, standbys, backups, kept logs and `service run` between nodes of
// the previous release and of this one, with each release on each side.
import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { type LabHost, until } from '../integration/support.js'
import { Writer } from '../integration/volume-writer.js'
import { requireBtrfs } from '../support/btrfs.js'
import { Cluster, WAIT_S } from './cluster.js'
import { eventually } from './objects.js'
import { versionOf } from './operator-scripts.js'
import { builtCheckout, previousRevision } from './previous-release.js'
import { check, failed, report, waitUntilUpgraded } from './upgrade-checks.js'

requireBtrfs()
const OLD = builtCheckout(process.argv[2] ?? previousRevision())
const NEW = '.'
const c = await Cluster.up({ name: 'mixed', subnet: '10.117.9', checkout: OLD, managers: 1, workers: 2 })
const [m1, w1, w2] = c.hosts as [LabHost, LabHost, LabHost]
const writer = new Writer(c.lab)
const content = randomBytes(32 * 2 ** 20)

async function upgrade(host: LabHost): Promise<void> {
  await c.upgrade(host, NEW)
  await waitUntilUpgraded(c, host, versionOf(NEW))
}

function moveTo(host: LabHost, what: string, output = /./): Promise<void> {
  return check(what, async () => {
    assert.match(await c.shoal(`volume move data ${host.name}`), output)
    await writer.writes()
    assert.deepEqual(writer.violations(host), [])
    assert.ok(readFileSync(join(writer.dataOn(host), 'large')).equals(content))
    for (const { log } of c.hosts) assert.doesNotMatch(readFileSync(log, 'utf8'), /volume transfer failed/)
  })
}

/** Checks the streams between the manager and the volume's home. */
async function checkManagerStreams(what: string): Promise<void> {
  await check(`a backup, ${what}`, () => c.shoal('backup run data'))
  for (const client of [OLD, NEW])
    await check(`service run by the ${client === OLD ? 'older' : 'present'} command, ${what}`, async () => {
      const { status, stdout } = await c.run(['service', 'run', '-i', 'db', 'sh', '-c', 'cat; exit 3'], {
        client,
        input: 'echo',
      })
      assert.deepEqual([status, stdout], [3, 'echo'])
    })
  await check(`kept logs, ${what}`, async () => {
    const line = randomBytes(8).toString('hex')
    await c.shoal(['exec', 'db.1', 'sh', '-c', `echo ${line} >/proc/1/fd/1`])
    await eventually('the line is found', new RegExp(line), () => c.shoal(`service logs --grep ${line} db`))
  })
}

try {
  mkdirSync(c.file('backups'))
  await c.shoal('swarm update --volume-homes --log-retention 1d')
  await c.shoal(`backup target add main ${c.file('backups')}`)
  await writer.create(m1, c.image, '--constraint', 'node.role==worker')
  const first = await writer.home(m1)
  const second = first === w1 ? w2 : w1
  writeFileSync(join(writer.dataOn(first), 'large'), content)

  await upgrade(second)
  await moveTo(second, 'a move from an older node')
  await checkManagerStreams('with an older manager')
  await moveTo(first, 'a move to an older node')

  await upgrade(m1)
  await checkManagerStreams('with an older worker')
  const labels = 'volume-label=shoal.size=256M,volume-label=shoal.standby=2s'
  await c.shoal(`service update -d --mount-add src=data,dst=/data,${labels} db`)
  await moveTo(first, 'the conversion to a sized volume')
  for (const [standby, what] of [
    [second, 'an older home'],
    [first, 'an older standby'],
  ] as const) {
    await check(`snapshots with ${what}`, async () => {
      const begunMs = performance.now()
      await until('the standby has a new snapshot', WAIT_S, async () => {
        const elapsedS = (performance.now() - begunMs) / 1000
        return ((await writer.volume(m1)).Standby?.AgeSeconds ?? Infinity) < elapsedS - 0.1
      })
    })
    await moveTo(standby, `a move to the standby with ${what}`, /is the standby now/)
  }
  assert.deepEqual(failed, [])
  report('ok')
} catch (e) {
  console.error(c.logs())
  throw e
} finally {
  await c.down()
}
