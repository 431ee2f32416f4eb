// Backups of a group of volumes, with real restic and btrfs.
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import { requireBtrfs } from '../support/btrfs.js'
import { requireProgram } from '../support/skip.js'
import { backupProblems, daemonLogs, inTask, shoal, succeeds } from './backup-kit.js'
import { lab, swarm, webImage } from './support.js'

const IS_SIZED = 'grep " /data btrfs " /proc/mounts'

test.before(requireBtrfs)

test('a group with a size is restored whole, by member, and from before a member joined', async (t) => {
  requireProgram('restic')
  t.timeout(900_000)
  const l = await lab('bkgrp', '10.76.1', 1, 0)
  const dir = mkdtempSync('/var/tmp/group-backups-')
  t.teardown(async () => {
    if (!t.passed) t.log(daemonLogs(l).slice(-6000))
    await l.down()
    rmSync(dir, { recursive: true })
  })
  const m1 = l.host('m1')
  const run = (line: string): Promise<string> => succeeds(m1, line.split(' '))
  await swarm(l)
  const image = await webImage(l, m1)
  const deploy = (labels: object) => {
    const service = (name: string) => ({
      ...{ image, command: 'sleep 9000', stop_signal: 'KILL', volumes: [`${name}:/data`] },
      deploy: { update_config: { monitor: '1s' } },
    })
    const volumes = { db: { labels: { ...labels, 'shoal.backup.verify-command': 'grep row f' } }, files: { labels } }
    const file = { services: { db: service('db'), files: service('files') }, volumes }
    writeFileSync(join(dir, 'stack.yaml'), JSON.stringify(file))
    return run(`stack deploy -c ${join(dir, 'stack.yaml')} app`)
  }
  const write = async (n: number): Promise<void> => {
    await inTask(m1, 'app_db', `echo row${n} >>/data/f; chmod 700 /data; chown 70 /data`)
    await inTask(m1, 'app_files', `echo file${n} >>/data/f`)
  }
  const read = () => Promise.all(['app_db', 'app_files'].map((name) => inTask(m1, name, 'echo $(cat /data/f)')))

  await run(`backup target add main ${join(dir, 'target')}`)
  await deploy({ 'shoal.home': 'one' })
  await write(1)
  await run('backup run app_db')
  await deploy({ 'shoal.group': 'data', 'shoal.size': '300M' })
  await run('volume move --detach app_db m1')
  for (const name of ['app_db', 'app_files']) await inTask(m1, name, IS_SIZED)
  await write(2)
  t.regex(await run('backup run --stack app'), /app_data\.group: Saved backup/)
  const [, before, after] = (await run('backup ls app_db')).split('\n')
  t.regex(before!, / app_db .* pause /)
  t.regex(after!, / app_data\.group .* snapshot .* app_db,app_files$/)

  await write(3)
  await run('volume restore app_data.group')
  t.deepEqual(await read(), ['row1 row2', 'file1 file2'])
  t.is(await inTask(m1, 'app_db', 'stat -c "%a %u" /data'), '700 70')

  await write(4)
  t.regex(await run('volume restore app_files'), /only app_files is restored.* shoal volume restore app_data\.group/)
  t.deepEqual(await read(), ['row1 row2 row4', 'file1 file2'])
  t.is(await inTask(m1, 'app_db', 'stat -c "%a %u" /data'), '700 70')

  await run(`volume restore --snapshot ${before!.slice(0, 8)} app_db`)
  t.deepEqual(await read(), ['row1', 'file1 file2'])
  t.regex(await inTask(m1, 'app_db', IS_SIZED), /btrfs/)

  await run('volume restore --as copy app_files')
  t.is(await run(`run --rm -v copy:/copy ${image} cat /copy/f`), 'file1\nfile2')
  await run(`backup cp app_db:f ${join(dir, 'f')}`)
  t.is(readFileSync(join(dir, 'f'), 'utf8'), 'row1\nrow2\n')
  const [, first] = new RegExp(`^(${before!.slice(0, 8)}) +backup `, 'm').exec(await run('volume history app_db'))!
  t.regex(await run(`volume files --from ${first} app_db`), /^MODE .*\n-rw-r--r-- +5B +\S+Z +f$/)
  t.regex(await run(`volume files --from ${after!.slice(0, 8)} app_data.group`), /^d.* app_db\nd.* app_files$/m)
  t.is(await run(`volume files -q --from ${first} app_db:f`), 'f')
  t.regex((await shoal(m1, ['volume', 'files', '--from', first!, 'app_db:g'])).stderr, /has no "g"/)
  await run(`volume cp --from ${first} app_db:f ${join(dir, 'f')}`)
  t.is(readFileSync(join(dir, 'f'), 'utf8'), 'row1\n')
  t.regex(await run('backup verify app_files'), /app_data\.group: Verified/)
  t.regex((await shoal(m1, ['backup', 'runs', 'app_files'])).stdout, /app_data\.group +restore/)
  t.deepEqual(await backupProblems(m1), [])
})
