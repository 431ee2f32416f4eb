// Snapshots of a container that does not flush its files, and the retired copy of its volume, on two hosts.
import { execFileSync } from 'node:child_process'
import { mkdirSync, readdirSync, readFileSync, readlinkSync, statSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import { requireBtrfs } from '../support/btrfs.js'
import { daemonLogs, fails, succeeds } from './backup-kit.js'
import { call, type LabHost, lab, ok, swarm, until, webImage } from './support.js'

const MIB = 1024 ** 2
const APPLICATION = `cd /data; mkdir -p uploads; ln -sfn /uploads/1 link; n=$(wc -l <rows || echo 0)
while echo upload >uploads/$((n += 1)); do echo $n | dd of=rows oflag=append conv=notrunc,fsync 2>/dev/null; done`

interface CopyJson {
  State: string
  ID: string
  Size: number
}

test.before(requireBtrfs)

test('a standby has each row with its file, and a retired copy is read, trimmed and adopted', async (t) => {
  t.timeout(600_000)
  const l = await lab('snretire', '10.74.1', 1, 1)
  t.teardown(async () => {
    if (!t.passed) t.log(daemonLogs(l).slice(-6000))
    await l.down()
  })
  const [m1, w1] = l.plan.hosts as [LabHost, LabHost]
  const run = (line: string): Promise<string> => succeeds(m1, line.split(' '))
  const refused = (line: string, message: RegExp): Promise<string> => fails(m1, line.split(' '), message)
  const listed = (pattern: RegExp) =>
    until(`volume ls shows ${pattern}`, 120, async () => pattern.test(await run('volume ls --cluster')))
  await swarm(l)
  const image = await webImage(l, m1)
  await run('volume create --label shoal.size=256M --label shoal.standby=1s data')
  await listed(/on m1/)
  const service = 'service create -d --name app --stop-signal KILL --mount src=data,dst=/data'.split(' ')
  await ok(m1, ...service, image, 'sh', '-c', APPLICATION)
  await listed(/\ndata +m1 .* w1, \w+ behind/)
  const container = await until('the task runs', 120, () => ok(m1, 'ps', '-q', '--filter', 'name=app'))
  // The next daemon has neither mounted the volume nor started the container, as after an upgrade.
  await l.killDaemon(m1)
  await l.startDaemon(m1)

  const standby = join(w1.dataRoot, 'volumes/.standby')
  const seen = new Set<string>()
  await until('the standby has received snapshots', 180, async () => {
    // None of these may fail because the container is frozen for a snapshot.
    for (const command of ['exec ID true', 'pause ID', 'unpause ID']) await run(command.replace('ID', container))
    const snapshots = join(standby, readdirSync(standby)[0]!, 'fs/snapshots')
    const { id } = JSON.parse(readFileSync(join(snapshots, 'standby.json'), 'utf8')) as { id: string }
    const data = join(snapshots, 'standby', id, '_data')
    try {
      const rows = readFileSync(join(data, 'rows'), 'utf8').split('\n').slice(-200, -1)
      const lost = rows.filter((n) => statSync(join(data, 'uploads', n)).size === 0)
      t.deepEqual(lost, [])
      seen.add(id)
    } catch (caught) {
      // The next snapshot has replaced it, or it is from before the first row.
      if ((caught as NodeJS.ErrnoException).code !== 'ENOENT') throw caught
    }
    return seen.size >= 10
  })
  t.regex(await run('volume files data'), /^drwxr-xr-x .* uploads$/m)
  await refused('volume cp --retired data:rows -', /no node has a retired copy of volume data/)

  await run('service rm app')
  await run('volume create --label shoal.size=256M files')
  execFileSync('sh', ['-c', 'mkdir uploads; echo first >uploads/1; ln -s /uploads/1 link'], {
    cwd: join(m1.dataRoot, 'volumes/files/_data'),
  })
  await listed(/\nfiles .*on m1/)
  await run('volume move files w1')
  await run('volume move files m1')
  const retired = await until('both retired copies are trimmed', 120, async () => {
    const { Copies } = await call<{ Copies: CopyJson[] }>(m1.socket, 'GET', '/shoal/volumes/files?size=1')
    const small = Copies.filter((c) => c.State === 'retired' && c.Size > 0 && c.Size < 32 * MIB)
    return small.length === 2 && small.map((c) => c.ID).sort()
  })

  const out = join(l.plan.dir, 'out')
  mkdirSync(out)
  await run(`volume cp --retired files:uploads ${out}/new`)
  await run(`volume cp --retired --node m1 -L files:link ${out}`)
  await run(`volume cp --retired --copy ${retired[1]} files:/. ${out}/all`)
  for (const file of ['new/1', 'link', 'all/uploads/1']) t.is(readFileSync(join(out, file), 'utf8'), 'first\n')
  t.is(readlinkSync(join(out, 'all/link')), '/uploads/1')
  t.regex(await run('volume cp --retired files:uploads/1 -'), /^1\0.*first\n/s)
  t.is(await run('volume files -q --retired --node w1 files:uploads'), '1')
  await refused(
    `volume cp --retired --node w1 -L files:missing ${out}`,
    /Could not find the file \/missing in the retired copy/,
  )
  await refused(`volume cp --retired --copy 1 files:link ${out}`, /has no retired copy 1: it has \d+-\w+ \(on w1/)
  await refused(`volume cp --node w1 files:link ${out}`, /need --retired/)
  await until('the read is audited', 60, async () => /volume copy-from +files/.test(await run('audit')))

  const file = join(w1.dataRoot, 'volumes/.retired', retired[1]!, 'volume.img')
  execFileSync('truncate', ['--size', '15T', file])
  await refused('volume adopt -f --retired files w1', /cannot reserve its size again: it needs 15TiB .* w1 has/)
  await listed(/\nfiles +m1 .* ready/)
  execFileSync('truncate', ['--size', '256M', file])
  await run('volume adopt -f --retired files w1')
  await listed(/\nfiles +w1 .* ready/)
  t.true(statSync(join(w1.dataRoot, 'volumes/files/volume.img')).blocks * 512 >= 256 * MIB)
  t.regex(await run('volume prune --retired -f --filter name=files'), /Total reclaimed space: \d?\d(\.\d+)?[kM]B/)
})
