// npm run soak -- backups [WORD...]: the modes of backups, their schedule, and what can go wrong. With words, only the
// scenarios whose names begin with one. RESTIC=PROGRAM tries another version of restic.
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { join } from 'node:path'
import { requireProgram } from '../support/skip.js'
import { backupProblems, daemonLogs, fails, inTask, resticAlone, savedKey, shoal, succeeds } from './backup-kit.js'
import { call, type LabHost, lab, nodes, running, swarm, until, webImage } from './support.js'

const dir = mkdtempSync('/var/tmp/backups-soak-')
const target = join(dir, 'target')
const hold = join(dir, 'hold')

// The daemons find restic through this script. While the file `hold` exists, it delays every backup that has a parent
// snapshot, such as the second pass of a volume's first backup.
mkdirSync(join(dir, 'bin'))
const restic = process.env.RESTIC ?? requireProgram('restic')
const script = `#!/bin/sh\ncase "$*" in *--parent*) while [ -e ${hold} ]; do sleep 0.1; done ;; esac\nexec ${restic} "$@"\n`
writeFileSync(join(dir, 'bin/restic'), script, { mode: 0o755 })
process.env.PATH = `${dir}/bin:${process.env.PATH}`

// Mounted before the hosts start, which may have mount namespaces of their own.
const small = join(dir, 'small')
mkdirSync(small)
execFileSync('mount', ['-t', 'tmpfs', '-o', 'size=2m', 'tmpfs', small])

const l = await lab('sbak', '10.93.21', 3, 1, ['--live-restore'])
const [m1, m2, w1] = ['m1', 'm2', 'w1'].map((name) => l.host(name)) as [LabHost, LabHost, LabHost]
let image = ''
let key = ''

/** Writes the next number to two files. They differ by at most one in any consistent copy. */
const WRITER =
  'trap "echo clean >/data/exit; exit" TERM; rm -f /data/exit; cd /data; while :; do n=$((n+1)); echo $n >>a; echo $n >>b; sleep 0.05; done'

/** A service on w1 whose volume has the same name. Returns its container's ID. */
async function create(name: string, labels: Record<string, string>, more: string[] = []): Promise<string> {
  const fields = Object.entries(labels).map(([suffix, value]) => `"volume-label=shoal.backup${suffix}=${value}"`)
  await succeeds(m1, [
    ...['service', 'create', '--detach', '--name', name],
    ...[
      '--constraint',
      'node.labels.data==1',
      '--mount',
      [`source=${name}`, 'target=/data', ...fields].join(),
      ...more,
    ],
    ...['--entrypoint', 'sh', image, '-c', WRITER],
  ])
  return (await running(m1, name, 1, 120))[0]!.Status.ContainerStatus!.ContainerID
}

const untilState = (id: string, state: string): Promise<boolean> =>
  until(
    `the container is ${state}`,
    120,
    async () =>
      (await call<{ State: { Status: string } }>(w1.socket, 'GET', `/containers/${id}/json`)).State.Status === state,
  )

const assertSameTask = async (name: string, id: string): Promise<void> => {
  await untilState(id, 'running')
  assert.equal((await running(m1, name, 1, 60))[0]!.Status.ContainerStatus!.ContainerID, id)
}

const savedFile = async (volume: string, path: string): Promise<string> =>
  (await resticAlone(target, key, `volumes/${volume}`, `dump --no-lock --tag complete latest ${path}`)).stdout

const untilResult = (host: LabHost, volume: string, result: RegExp): Promise<boolean> =>
  until(`${volume}: ${result}`, 240, async () =>
    result.test(await succeeds(host, ['backup', 'runs', '--format', '{{.Result}} {{.Error}}', volume])),
  )

const report = (message: string): void => console.log(`    ${message}`)

const SCENARIOS: Record<string, () => Promise<void>> = {
  'stop: the same task stops cleanly, and is reachable again': async () => {
    await succeeds(m1, ['network', 'create', '--driver', 'overlay', '--attachable', 'back'])
    await succeeds(m1, ['secret', 'create', 'word', '-'], 'secret')
    const id = await create('stopped', { '.mode': 'stop' }, ['--network', 'back', '--secret', 'word'])
    report((await succeeds(m2, ['backup', 'run', 'stopped'])).split('\n').find((line) => line.includes('Saved'))!)
    assert.equal(await savedFile('stopped', '/_data/exit'), 'clean\n')
    await assertSameTask('stopped', id)
    assert.equal(await inTask(m1, 'stopped', 'cat /run/secrets/word'), 'secret')
    await succeeds(m1, [
      'run',
      '--rm',
      '--network',
      'back',
      '--entrypoint',
      'ping',
      image,
      '-c',
      '1',
      '-w',
      '20',
      'tasks.stopped',
    ])
  },
  'command: only status 0 counts, and the restore command loads the output': async () => {
    const labels = {
      '.command': 'cat /data/row; [ ! -e /data/fail ] || { echo broken >&2; exit 3; }',
      '.restore-command': 'cat >/data/loaded',
    }
    await create('dumped', labels)
    await inTask(m1, 'dumped', 'echo good >/data/row')
    await succeeds(m1, ['backup', 'run', 'dumped'])
    await inTask(m1, 'dumped', 'echo bad >/data/row; touch /data/fail')
    report(await fails(m1, ['backup', 'run', 'dumped'], /exited with status 3: broken/))
    await succeeds(m1, ['volume', 'restore', '--force', 'dumped'])
    assert.equal(await inTask(m1, 'dumped', 'cat /data/loaded; [ ! -e /data/row ]'), 'good')
    await succeeds(m1, ['volume', 'restore', '--as', 'dump-file', '--node', 'm2', 'dumped'])
    assert.equal(readFileSync(join(m2.dataRoot, 'volumes/dump-file/_data/dump'), 'utf8'), 'good\n')
  },
  'schedule: live backups are made, and the retention is applied': async () => {
    await create('scheduled', { '': '* * * * *', '.mode': 'live', '.keep': 'last=1' })
    await untilResult(m1, 'scheduled', /complete/)
    await succeeds(m1, [
      'service',
      'update',
      '--detach',
      '--mount-add',
      'source=scheduled,target=/data,volume-label=shoal.backup.keep=last=1',
      'scheduled',
    ])
    await running(m1, 'scheduled', 1, 120)
    await until('a second backup', 120, () => succeeds(m1, ['backup', 'run', 'scheduled']))
    assert.equal(await succeeds(m1, ['backup', 'ls', '--format', '{{.Retention}}', 'scheduled']), 'scheduled\nmanual')
  },
  'limit: a slow second pass fails, and the task runs again': async () => {
    const id = await create('slow', { '.max-pause': '1s' })
    writeFileSync(hold, '')
    report(await fails(m1, ['backup', 'run', 'slow'], /took more than 1s, so the containers were resumed/))
    await assertSameTask('slow', id)
    assert.equal(await succeeds(m1, ['backup', 'ls', '--quiet', 'slow']), '')
    assert.match((await backupProblems(m1)).join(), /backup_failed: was not backed up to main on w1: copying/)
  },
  'daemon: killed while the task is paused or stopped': async () => {
    for (const [mode, state] of Object.entries({ pause: 'paused', stop: 'exited' })) {
      const name = `killed-${mode}`
      const id = await create(name, { '.mode': mode, '': '@yearly' })
      writeFileSync(hold, '')
      await succeeds(m1, ['backup', 'run', '--detach', name])
      await untilState(id, state)
      await l.killDaemon(w1)
      await succeeds(m1, ['backup', 'cancel', name])
      await l.startDaemon(w1)
      await until('the service runs', 120, () => inTask(m1, name, 'echo yes'))
      rmSync(hold)
      await succeeds(m1, ['backup', 'run', name])
    }
  },
  'leader: killed during the second pass': async () => {
    const id = await create('followed', { '.max-pause': '10m' })
    writeFileSync(hold, '')
    await succeeds(m1, ['backup', 'run', '--detach', 'followed'])
    await untilState(id, 'paused')
    const leader = l.host((await nodes(m1)).find((n) => n.ManagerStatus?.Leader)!.Description.Hostname)
    await l.killDaemon(leader)
    rmSync(hold)
    await untilResult(leader === m2 ? m1 : m2, 'followed', /^complete/)
    await l.startDaemon(leader)
    const [a, b] = await Promise.all(
      ['a', 'b'].map(async (f) => (await savedFile('followed', `/_data/${f}`)).split('\n').length),
    )
    assert.ok(a! > 1 && (a === b || a === b! + 1), `${a} and ${b} lines`)
    await until('the manager is back', 120, () => nodes(leader))
  },
  'target: full, unreachable, not mounted, wrong key': async () => {
    const id = await create('big', {})
    await inTask(m1, 'big', 'head -c 4000000 /dev/urandom >/data/random')
    await succeeds(m1, ['backup', 'target', 'add', 'small', small])
    report(await fails(m1, ['backup', 'run', '--target', 'small', 'big'], /no space left in .*small\/volumes\/big/))
    await assertSameTask('big', id)
    renameSync(join(small, 'swarm'), join(small, 'gone'))
    rmSync(join(small, 'volumes'), { recursive: true })
    report(
      await fails(m1, ['backup', 'run', '--target', 'small', 'big'], /is not the backup target on this node: mount it/),
    )
    assert.ok(!existsSync(join(small, 'volumes')))
    await succeeds(m1, ['backup', 'target', 'rm', 'small'])

    await succeeds(
      m1,
      ['secret', 'create', 's3', '-'],
      'AWS_ACCESS_KEY_ID=lab\nAWS_SECRET_ACCESS_KEY=only-for-the-lab\n',
    )
    const closedPort = `s3:http://${l.plan.subnet}.254:9/bucket`
    report(
      await fails(
        m1,
        ['backup', 'target', 'add', '--credentials', 's3', 's3', closedPort],
        /cannot reach .*connection refused/,
      ),
    )
    symlinkSync(target, join(dir, 'link'))
    const again = ['backup', 'target', 'add', 'again', join(dir, 'link')]
    report(await fails(m1, again, /has backups already: give its key/))
    report(await fails(m1, [...again, '--key-file', '-'], /the key does not open/, `SHLKEY-1-${'1'.repeat(64)}`))
  },
  'lock: a stale one is removed, one of a live process is reported': async () => {
    await create('locked', { '.mode': 'live' })
    await succeeds(m1, ['backup', 'run', 'locked'])
    const locks = join(target, 'volumes/locked/locks')
    /** Leaves the lock of a restic that was killed on a host of this name. */
    const leaveLock = async (hostname: string): Promise<void> => {
      const password = `export RESTIC_PASSWORD="$(printf %s "volumes/locked:$(cat)" | sha256sum | cut -c 1-64)"`
      const backup = `mkfifo ${dir}/in; restic --no-cache --repo ${target}/volumes/locked backup --stdin <>${dir}/in >/dev/null & p=$!`
      const kill = `until ls ${locks} | grep -qx '[0-9a-f]*'; do sleep 0.1; done; kill -9 $p; wait; rm ${dir}/in`
      execFileSync('unshare', ['--uts', 'sh', '-c', `hostname ${hostname}; ${password}; ${backup}; ${kill}`], {
        input: key,
      })
      assert.equal(readdirSync(locks).length, 1)
    }
    await leaveLock('w1')
    await succeeds(m1, ['backup', 'run', 'locked'])
    await leaveLock('elsewhere')
    report(await fails(m1, ['backup', 'run', 'locked'], /is locked by PID \d+ on elsewhere: .*--remove-locks/))
    await succeeds(m1, ['backup', 'run', '--remove-locks', 'locked'])
  },
  'space: a restore that does not fit changes nothing': async () => {
    await create('huge', { '.mode': 'live' })
    await succeeds(m1, ['backup', 'run', 'huge'])
    const r = await resticAlone(target, key, 'volumes/huge', 'tag --set complete,mode=live,size=9000000000000000')
    assert.equal(r.status, 0, r.stderr)
    const [before] = await running(m1, 'huge', 1, 60)
    report(await fails(m1, ['volume', 'restore', '--force', 'huge'], /the backup needs 9PB, and the data root has/))
    await assertSameTask('huge', before!.Status.ContainerStatus!.ContainerID)
  },
  'home: dies during a backup, and the volume is restored elsewhere': async () => {
    const id = await create('lost', { '': '@yearly', '.max-pause': '10m' })
    await inTask(m1, 'lost', 'echo saved >/data/row')
    await succeeds(m1, ['backup', 'run', 'lost'])
    await inTask(m1, 'lost', 'echo newer >/data/row')
    await untilState(id, 'running')
    writeFileSync(hold, '')
    const interrupted = fails(m1, ['backup', 'run', 'lost'], /lost on w1: the node has not answered/)
    await untilResult(m1, 'lost', /running/)
    await l.kill(w1)
    rmSync(hold)
    report(await interrupted)
    await succeeds(m1, ['node', 'update', '--label-add', 'data=1', 'm2'])
    const declined = await shoal(m1, ['volume', 'restore', 'lost'])
    assert.match(declined.stdout, /is on w1, which is down/)
    assert.equal(declined.status, 1)
    assert.match(await succeeds(m1, ['volume', 'restore', 'lost'], 'y\n'), /Restored backup .* on m2/)
    assert.equal(await inTask(m1, 'lost', 'cat /data/row'), 'saved')
    await l.start(w1)
    await until('the old copy is retired', 120, async () => !existsSync(join(w1.dataRoot, 'volumes/lost')))
    assert.match(execFileSync('grep', ['-rlx', 'newer', w1.dataRoot, '--include=row'], { encoding: 'utf8' }), /row/)
  },
}

const words = process.argv.slice(2)
try {
  await swarm(l)
  image = await webImage(l, m1)
  await succeeds(m1, ['node', 'update', '--label-add', 'data=1', 'w1'])
  key = savedKey(await shoal(m2, ['backup', 'target', 'add', 'main', target]))
  for (const [name, scenario] of Object.entries(SCENARIOS)) {
    if (words.length > 0 && !words.some((word) => name.startsWith(word))) continue
    console.log(name)
    try {
      await scenario()
    } catch (e) {
      process.exitCode = 1
      console.log(`FAILED: ${(e as Error).message}\n${(await shoal(m1, ['backup', 'runs'])).stdout}`)
    }
    rmSync(hold, { force: true })
    const services = (await succeeds(m1, ['service', 'ls', '--quiet'])).split('\n').filter(Boolean)
    if (services.length > 0) await succeeds(m1, ['service', 'rm', ...services])
  }
  for (const secret of [key.slice(-64), 'only-for-the-lab']) assert.ok(!daemonLogs(l).includes(secret))
} finally {
  if (process.exitCode)
    console.log(
      daemonLogs(l)
        .split('\n')
        .filter((line) => /^==|error|warn/i.test(line))
        .slice(-40)
        .join('\n'),
    )
  await l.down()
  execFileSync('umount', [small])
  rmSync(dir, { recursive: true })
}
