// Groups of volumes on two hosts, with real btrfs.
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import { requireBtrfs } from '../support/btrfs.js'
import { daemonLogs, succeeds } from './backup-kit.js'
import { type LabHost, lab, swarm, until, webImage } from './support.js'
import { shoal } from './updates.js'

test.before(requireBtrfs)

test('volumes with data join a group, move and fail over with it, and leave it again', async (t) => {
  t.timeout(900_000)
  const l = await lab('ivgrp', '10.103.41', 1, 1)
  const dir = mkdtempSync(join(tmpdir(), 'shoal-groups-'))
  t.teardown(async () => {
    if (!t.passed) t.log(daemonLogs(l).slice(-6000))
    rmSync(dir, { recursive: true })
    await l.down()
  })
  const [m1, w1] = l.plan.hosts as [LabHost, LabHost]
  const run = (line: string, host = m1): Promise<string> => succeeds(host, line.split(' '))
  const inspect = async (name: string) => JSON.parse(await run(`volume inspect --cluster ${name}`))[0]
  await swarm(l)
  await run('swarm update --volume-homes')
  const image = await webImage(l, m1)
  const deploy = (volumes: Record<string, object>, pins: Record<string, string> = {}) => {
    const service = (name: string) => ({
      image,
      command: 'sleep 9000',
      stop_signal: 'KILL',
      volumes: [`${name}:/data`],
      deploy: { update_config: { monitor: '1s' }, placement: { constraints: pins[name] ? [pins[name]] : [] } },
    })
    const file = {
      services: Object.fromEntries(Object.keys(volumes).map((name) => [name, service(name)])),
      volumes: Object.fromEntries(Object.entries(volumes).map(([name, labels]) => [name, { labels }])),
    }
    writeFileSync(join(dir, 'stack.yaml'), JSON.stringify(file))
    return shoal(m1, 'stack', 'deploy', '-c', join(dir, 'stack.yaml'), 'app')
  }
  const write = (name: string, text: string) =>
    succeeds(m1, ['exec', `app_${name}.1`, 'sh', '-c', `echo ${text} >>/data/f`])
  const read = async (name: string) => (await run(`exec app_${name}.1 cat /data/f`)).split(/\s+/).join(' ').trim()

  const pins = { db: 'node.hostname==m1', files: 'node.hostname==w1' }
  t.is((await deploy({ db: { 'shoal.size': '256M' }, files: {} }, pins)).status, 0)
  await write('db', 'row1')
  await write('files', 'file1')

  const group = { 'shoal.group': 'data', 'shoal.size': '512M', 'shoal.standby': '2s' }
  const plain = { 'shoal.group': 'data' }
  t.regex((await deploy({ db: plain, files: plain }, pins)).stderr, /no node meets the constraints of app_/)
  const labelled = await deploy({ db: group, files: group })
  t.is(labelled.status, 0, labelled.stderr)
  t.regex(labelled.stderr, /app_files is not in group app_data\.group yet.*`shoal volume move app_files w1`/)
  t.regex(await run('volume move app_files w1'), /app_db and app_files into group app_data\.group on w1/)
  t.deepEqual([await read('db'), await read('files')], ['row1', 'file1'])
  t.deepEqual((await run('volume ls -q', w1)).trim().split('\n').sort(), ['app_db', 'app_files'])
  t.regex((await shoal(w1, 'run', '--rm', '-v', 'app_data.group:/d', image, 'true')).stderr, /it is a group/)

  // The conversion has retired the image of the volume with a size.
  const [retiredId] = /^\S+(?= .*retired copy)/m.exec(await run('volume history app_db'))!
  await run(`volume restore --from ${retiredId} --as earlier app_db`)
  await run(`volume cp earlier:/f ${join(dir, 'f')}`)
  t.is(readFileSync(join(dir, 'f'), 'utf8'), 'row1\n')
  await run('volume rm --cluster earlier')

  // A volume without data needs no conversion.
  const grown = await deploy({ db: group, files: group, queue: group })
  t.is(grown.status, 0, grown.stderr)
  t.notRegex(grown.stderr, /WARNING/)
  await write('queue', 'job1')
  await until('the standby has a snapshot', 120, async () => (await inspect('app_db')).Standby?.State === 'ready')
  t.regex(
    (await shoal(m1, 'run', '--rm', '-v', 'app_db:/d', image, 'true')).stderr,
    /has only the standby of its group/,
  )
  t.regex(await run('volume move app_queue m1'), /w1 is the standby now/)
  t.deepEqual([await read('db'), await read('files'), await read('queue')], ['row1', 'file1', 'job1'])

  // The member that leaves would not fit into the group's new size.
  await run('exec app_queue.1 dd if=/dev/zero of=/data/large bs=1M count=240 conv=fsync')
  const smaller = { ...group, 'shoal.size': '256M' }
  const shrunk = await deploy({ db: smaller, files: smaller, queue: { 'shoal.group': 'none' } })
  t.is(shrunk.status, 0, shrunk.stderr)
  t.regex(await run('volume move app_queue m1'), /app_queue out of group app_data\.group on m1/)
  t.deepEqual([await read('db'), await read('files'), await read('queue')], ['row1', 'file1', 'job1'])
  await run('volume move app_db w1')

  await write('db', 'row2')
  await write('files', 'file2')
  const writtenMs = performance.now()
  await until('the standby has a later snapshot', 120, async () => {
    const elapsedS = (performance.now() - writtenMs) / 1000
    return ((await inspect('app_db')).Standby?.AgeSeconds ?? Infinity) < elapsedS - 0.1
  })
  await l.kill(w1)
  // The node is removed, since it would be down only after the tests' long heartbeat timeout.
  await run('node rm --force w1')
  await run('volume failover --force app_files')
  t.deepEqual([await read('db'), await read('files')], ['row1 row2', 'file1 file2'])

  // The files of a removed member are gone, so a new volume of its name is empty.
  await run('service rm app_files')
  await until(
    'the member is removed',
    60,
    async () => (await shoal(m1, 'volume', 'rm', '--cluster', 'app_files')).status === 0,
  )
  t.deepEqual(readdirSync(join(m1.dataRoot, 'volumes/app_data.group/_data')), ['app_db'])

  await run('stack rm --volumes app')
  t.is((await run('volume ls -q')).trim(), '')
  await until('no copy is left', 60, async () => (await run('volume ls --cluster -q')).trim() === '')
})
