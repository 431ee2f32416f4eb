// A volume is backed up and restored in a cluster without volume homes, and then on a new host from the target alone.
// Failures are in backups.soak.ts.
import { mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import { requireProgram } from '../support/skip.js'
import { DEFAULT_TIMEOUTS } from '../support/timeouts.js'
import { daemonLogs, fails, inTask, resticAlone, savedKey, shoal, succeeds } from './backup-kit.js'
import { type Lab, type LabHost, lab, running, swarm, until, webImage } from './support.js'

let l: Lab
let dir: string
let m1: LabHost
const target = (): string => join(dir, 'target')

test.before(async () => {
  requireProgram('restic')
  dir = mkdtempSync('/var/tmp/volume-backups-')
  l = await lab('ivb', '10.93.20', 2, 1)
  m1 = l.host('m1')
})
test.afterEach.always((t) => {
  if (!t.passed) t.log(daemonLogs(l).slice(-12_000))
})
test.after.always(async () => {
  await l?.down()
  if (dir) rmSync(dir, { recursive: true, force: true })
})

const STATE = 'cat /data/file; stat -c "%u %a" /data; stat -c "%h" /data/link'
const SAVED = 'saved\n70 750\n2'

test('a backup is restored by restic alone, in place, and with the swarm on a new host', async (t) => {
  t.timeout(900_000)
  await swarm({ plan: { hosts: [m1, l.host('w1')] } }, DEFAULT_TIMEOUTS)
  const image = await webImage(l, m1)
  const deploy = (keep: string): string[] => {
    const volumes = { data: { labels: { 'shoal.backup.keep': keep } } }
    const db = {
      image,
      volumes: ['data:/data'],
      stop_grace_period: '0s',
      deploy: { placement: { constraints: ['node.labels.db==1'] } },
    }
    writeFileSync(join(dir, 'stack.yaml'), JSON.stringify({ services: { db }, volumes }))
    return ['stack', 'deploy', '--detach', '--compose-file', join(dir, 'stack.yaml'), 'app']
  }
  await succeeds(m1, ['node', 'update', '--label-add', 'db=1', 'w1'])
  t.regex((await shoal(m1, deploy('7'))).stderr, /volume app_data: label shoal.backup.keep=7: give counts/)
  await succeeds(m1, deploy('last=3'))
  const [before] = await running(m1, 'app_db', 1, 120)
  await inTask(m1, 'app_db', 'cd /data; echo saved >file; ln -f file link; chown 3000000 file; chown 70 .; chmod 750 .')

  await fails(m1, ['backup', 'run'], /there is no backup target: add one/)
  const added = await shoal(m1, ['backup', 'target', 'add', 'main', target()])
  t.is(added.status, 0, added.stderr)
  t.regex(added.stderr, /^WARNING: \S+ is on a local file system of m1, so the backups would be lost with that host/m)
  const key = savedKey(added)
  t.false(`${added.stdout}${added.stderr}`.includes(key))
  t.regex(
    await succeeds(m1, ['backup', 'run']),
    /app_data: Saved backup \w{8} to main \(.*paused for .*swarm state: Saved/s,
  )
  t.deepEqual(
    (await running(m1, 'app_db', 1, 60)).map((task) => task.ID),
    [before!.ID],
  )
  // A pin keeps the ID, and the restores below read the pinned backup.
  const id = await succeeds(m1, ['backup', 'ls', '--quiet', 'app_data'])
  await succeeds(m1, ['backup', 'pin', 'app_data', id])
  t.regex(
    await succeeds(m1, ['backup', 'ls', '--format', '{{.ID}} {{.Volume}} {{.Mode}} {{.Node}} {{.Retention}}']),
    new RegExp(`^${id} app_data pause w1 pinned\\n\\w{8} \\(swarm state\\) swarm m1`),
  )

  t.regex(
    await succeeds(m1, ['volume', 'ls', '--cluster', '--format', '{{.Name}} {{.LastBackup}}']),
    /^app_data .* ago$/,
  )

  const r = await resticAlone(target(), key, 'volumes/app_data', `restore latest --tag complete --target ${dir}/out`)
  t.is(r.status, 0, r.stderr)
  t.is(readFileSync(join(dir, 'out/_data/file'), 'utf8'), 'saved\n')

  // One file goes back into the task, and a directory to a local path.
  await inTask(m1, 'app_db', 'rm -f /data/file')
  await succeeds(m1, ['backup', 'cp', 'app_data:file', 'app_db.1:/data'])
  t.is(await inTask(m1, 'app_db', 'cat /data/file'), 'saved')
  await succeeds(m1, ['backup', 'cp', '--archive', 'app_data:/', join(dir, 'copy')])
  t.is(readFileSync(join(dir, 'copy/link'), 'utf8'), 'saved\n')
  t.is(statSync(join(dir, 'copy/file')).uid, 3_000_000)
  await fails(m1, ['backup', 'cp', 'app_data:absent', dir], /has no "absent"/)

  // A restore replaces the data, and restarts the task on it.
  await inTask(m1, 'app_db', 'cd /data; echo later >file; touch extra')
  t.regex(
    await succeeds(m1, ['volume', 'restore', '--force', 'app_data']),
    /app_data: Restored backup \w{8} of .* on w1/,
  )
  t.is(await inTask(m1, 'app_db', `${STATE}; ls /data`), `${SAVED}\nfile\nlink`)

  // Target and key bring back swarm and data on a new host.
  const m2 = l.host('m2')
  await l.kill(m1)
  await l.kill(l.host('w1'))
  const rebuild = ['backup', 'rebuild', '--advertise-addr', m2.address, '--key-file', '-', target()]
  await fails(m2, rebuild, /the key does not open/, `SHLKEY-1-${'0'.repeat(64)}`)
  t.regex(await succeeds(m2, rebuild, key), /app_data: Waiting for a node/)
  await succeeds(m2, ['node', 'update', '--label-add', 'db=1', 'm2'])
  await until('the restore has ended', 180, async () =>
    /restore complete/.test(await succeeds(m2, ['backup', 'runs', '--format', '{{.Kind}} {{.Result}}'])),
  )
  t.is(await inTask(m2, 'app_db', STATE), SAVED)
  t.false(daemonLogs(l).includes(key.slice(-64)))
})
