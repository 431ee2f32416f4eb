// A sized volume's life on two hosts, with real btrfs and restic.
import { execFileSync } from 'node:child_process'
import { mkdtempSync, rmSync } from 'node:fs'
import test from 'ava'
import { requireBtrfs } from '../support/btrfs.js'
import { requireProgram } from '../support/skip.js'
import { daemonLogs, inTask, succeeds } from './backup-kit.js'
import { lab, running, swarm, until, webImage } from './support.js'

test.before(() => {
  requireBtrfs()
  requireProgram('restic')
})

test('a volume is converted, grown, backed up, restored, moved and converted back', async (t) => {
  t.timeout(900_000)
  const target = mkdtempSync('/var/tmp/volume-size-')
  const l = await lab('ivsize', '10.103.1', 1, 1, ['--metrics-addr', '127.0.0.1:9323'])
  t.teardown(async () => {
    if (!t.passed) t.log(daemonLogs(l).slice(-6000))
    await l.down()
    rmSync(target, { recursive: true })
  })
  const m1 = l.host('m1')
  const shoal = (line: string): Promise<string> => succeeds(m1, line.split(' '))
  const listed = (pattern: RegExp) =>
    until(`volume ls shows ${pattern}`, 90, async () => pattern.test(await shoal('volume ls --cluster')))
  const label = (size: string) =>
    shoal(`service update --mount-add src=db,dst=/data,volume-label=shoal.size=${size} db`)
  const state = () => inTask(m1, 'db', 'cat /data/file; stat -c "%u %a" /data')
  await swarm(l)
  const image = await webImage(l, m1)
  await shoal(`backup target add main ${target}`)
  await shoal('volume create db')
  await listed(/on m1/)
  await shoal(`service create --name db --stop-signal KILL --update-monitor 1s --mount src=db,dst=/data ${image}`)
  await inTask(m1, 'db', 'cd /data; echo saved >file; chown 70 .; chmod 750 .')
  const saved = await state()

  await label('256M')
  await shoal('volume move db m1')
  await listed(/% of 256MiB.*retired copy on m1/)
  const [task] = await running(m1, 'db', 1, 60)
  await label('320M')
  await listed(/% of 320MiB/)
  const metrics = execFileSync('nsenter', [`--net=/run/netns/${m1.netns}`, 'curl', '-s', '127.0.0.1:9323/metrics'])
  t.regex(String(metrics), /shoal_volume_capacity_bytes\{node="m1",volume="db"\} \d{9}\n/)
  t.notRegex(await shoal('backup run db'), /paused/)
  t.is(await shoal('backup ls --format {{.Mode}} db'), 'snapshot')
  t.is((await running(m1, 'db', 1, 60))[0]!.ID, task!.ID)

  // Small files fill the metadata too.
  const fill = 'cat /dev/zero >large; s=$(printf %2000d 0); while echo "$s" >$((n += 1)); do :; done; true'
  await inTask(m1, 'db', `mkdir /data/fill; cd /data/fill; ${fill}`)
  t.log(await shoal('backup run db'))
  await label('384M')
  await listed(/% of 384MiB/)
  await inTask(m1, 'db', 'rm -r /data/fill')
  const [, backup] = /^db: Saved backup (\w+)/m.exec(await shoal('backup run db'))!

  await inTask(m1, 'db', 'echo later >/data/file')
  // Since the data has shrunk, a restore asks which backup is meant.
  await shoal(`volume restore --force --snapshot ${backup} db`)
  await shoal('volume move db w1')
  await listed(/w1 .*% of 384MiB/)
  t.is(await state(), saved)

  await label('none')
  await shoal('volume move db w1')
  t.is(await state(), saved)
  await until('the loop devices are free', 60, async () => !execFileSync('losetup').includes(l.plan.dir))
})
