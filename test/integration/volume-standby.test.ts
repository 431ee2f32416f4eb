// A volume with a standby on two hosts, with real btrfs.
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import { requireBtrfs } from '../support/btrfs.js'
import { daemonLogs, succeeds } from './backup-kit.js'
import { type LabHost, lab, ok, swarm, until, webImage } from './support.js'
import { shoal } from './updates.js'
import { Writer } from './volume-writer.js'

test.before(requireBtrfs)

test('a writer moves to its standby with all numbers, and fails over when that host is lost', async (t) => {
  t.timeout(600_000)
  const l = await lab('ivstby', '10.103.7', 1, 1)
  t.teardown(async () => {
    if (!t.passed) t.log(daemonLogs(l).slice(-6000))
    await l.down()
  })
  const [m1, w1] = l.plan.hosts as [LabHost, LabHost]
  const run = (line: string): Promise<string> => succeeds(m1, line.split(' '))
  const listed = (pattern: RegExp) =>
    until(`volume ls shows ${pattern}`, 120, async () => pattern.test(await run('volume ls --cluster')))
  await swarm(l)
  const image = await webImage(l, m1)
  await run('volume create --label shoal.size=256M --label shoal.standby=2s data')
  await listed(/on m1/)
  const writer = new Writer(l)
  await writer.create(m1, image)
  await listed(/STANDBY.*\ndata +m1 .* w1, \w+ behind/)
  await until('the standby has the image', 120, () => ok(w1, 'images', '-aq'))
  t.regex((await shoal(m1, 'volume', 'failover', '-f', 'data')).stderr, /which is up: run `shoal volume move data w1`/)

  t.regex(await run('volume move data w1'), /m1 is the standby now/)
  await writer.writes()
  t.deepEqual(writer.violations(w1), [])
  writeFileSync(join(writer.dataOn(w1), 'later'), 'saved')
  const writtenMs = performance.now()
  await until('the old home has a later snapshot', 120, async () => {
    const elapsedS = (performance.now() - writtenMs) / 1000
    return ((await writer.volume(m1)).Standby?.AgeSeconds ?? Infinity) < elapsedS - 0.1
  })

  await l.kill(w1)
  // It would be down only after the tests' long heartbeat timeout.
  await run('node rm --force w1')
  const declined = await shoal(m1, 'volume', 'failover', 'data')
  t.regex(declined.stdout, /the standby on m1 has the data of/)
  t.is(declined.status, 1)
  t.regex(await run('volume failover --force data'), /data is on m1/)
  await writer.writes()
  t.is(readFileSync(join(writer.dataOn(m1), 'later'), 'utf8'), 'saved')
  t.regex((await shoal(m1, 'status')).stdout, /has failed over from w1 to m1: up to \S+ of writes were lost/)
})
