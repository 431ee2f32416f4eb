// npm run soak -- volume-upgrade OLD/bin/shoald: a cluster of a version without volume homes is upgraded host by host while a
// writer runs. Homes are refused until all managers have them; the old data roots and an old backup open unchanged.
import assert from 'node:assert/strict'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { type LabHost, lab, nodes, ok, SHOALD, swarm, until, webImage } from './support.js'
import { shoal } from './updates.js'
import { Writer } from './volume-writer.js'

assert(process.argv[2], 'usage: npm run soak -- volume-upgrade OLD/bin/shoald')
const dir = mkdtempSync(join(tmpdir(), 'shoal-upgrade-'))
const engine = join(dir, 'shoald')
const script = `#!/bin/sh\n[ -e "${dir}/$(hostname)" ] && exec "${resolve(SHOALD)}" "$@"\nexec "${resolve(process.argv[2])}" "$@"\n`
writeFileSync(engine, script, { mode: 0o755 })
const l = await lab('uvol', '10.93.13', 2, 1, [], engine)
const [m1, m2, w1] = l.plan.hosts as [LabHost, LabHost, LabHost]

async function upgrade(host: LabHost): Promise<void> {
  writeFileSync(join(dir, host.name), '')
  await l.killDaemon(host)
  await l.startDaemon(host)
  await until('all nodes are ready', 120, async () =>
    (await nodes(host.role === 'manager' ? host : m1)).every((n) => n.Status.State === 'ready'),
  )
}

/** Repeats the command until it has this result: a node's new version takes a moment to reach the store. */
async function expect(status: number, output: RegExp, ...args: string[]): Promise<void> {
  await until(args.join(' '), 60, async () => {
    const result = await shoal(m2, ...args)
    assert.match(result.stdout + result.stderr, output)
    return result.status === status
  })
  console.log(`ok: ${args.slice(0, 4).join(' ')}: ${output}`)
}

try {
  await swarm(l)
  const image = await webImage(l, m1)
  const writer = new Writer(l)
  await writer.create(m1, image, '--constraint', 'node.role==worker')
  assert.equal((await shoal(m1, 'swarm', 'backup', join(dir, 'backup'))).status, 0)

  await upgrade(m2)
  const refused = /needs Shoal 0\.2\.0 or later on all managers: upgrade or demote .*m1/
  await expect(1, refused, 'swarm', 'update', '--volume-homes')
  await expect(1, refused, 'volume', 'move', 'data', 'm2')
  await expect(
    1,
    refused,
    'service',
    'create',
    '-d',
    '--mount',
    'src=other,dst=/data,volume-label=shoal.home=one',
    image,
  )
  await upgrade(m1)
  await expect(0, /Swarm updated/, 'swarm', 'update', '--volume-homes')
  assert.equal((await writer.home(m1)).name, 'w1')
  await ok(m1, 'service', 'update', '-d', '--force', '--constraint-rm', 'node.role==worker', 'db')
  await expect(1, /node w1 runs a Shoal without volume homes/, 'volume', 'move', 'data', 'm2')
  await expect(1, /would drop them as a manager/, 'node', 'promote', 'w1')
  await writer.writes()
  await upgrade(w1)
  await expect(0, /moved and verified/, 'volume', 'move', 'data', 'm2')
  await writer.writes()
  assert.deepEqual(writer.violations(m2), [])
  console.log(`ok: all ${writer.acknowledged} numbers are on m2`)

  await expect(0, /./, 'swarm', 'restore', '--force', '--advertise-addr', m2.address, join(dir, 'backup'))
  await expect(0, /^db\n$/, 'service', 'ls', '--format', '{{.Name}}')
  await expect(0, /data .*no home; on m2/, 'volume', 'ls', '--cluster')
} finally {
  await l.down()
  rmSync(dir, { recursive: true })
}
